//! A broker process and the command line, for one test.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use esker_bench::cluster::process::RoleProcess;
use esker_bench::cluster::{Spec, ports};
use esker_types::random::Rng;

/// `ESKER_UNDER_TEST` names another build, such as the packaged one.
pub const ESKER: &str = match option_env!("ESKER_UNDER_TEST") {
    Some(path) => path,
    None => env!("CARGO_BIN_EXE_esker"),
};
/// By default a bookie writes 64 MiB of zeros at each start, and reads them at the next one. This suite starts hundreds.
const FEW_ZEROS: &str = "bookie.journal.prepare-bytes=2MiB";

pub fn with_few_zeros(mut spec: Spec) -> Spec {
    spec.settings.push(FEW_ZEROS.to_owned());
    spec
}

/// `esker standalone` in a folder of its own.
pub struct Standalone {
    pub folder: tempfile::TempDir,
    pub quic: String,
    process: RoleProcess,
}

impl Standalone {
    pub async fn start(extra: &[&str]) -> Self {
        Self::open(tempfile::tempdir().expect("temporary folder"), extra).await
    }

    /// With whatever is in the folder `data/` below `folder`.
    pub async fn open(folder: tempfile::TempDir, extra: &[&str]) -> Self {
        let ports = ports::free(2).expect("free ports");
        let (quic, http) = (format!("127.0.0.1:{}", ports[0]), format!("127.0.0.1:{}", ports[1]));
        let addresses = BTreeMap::from([("quic".to_owned(), quic.clone()), ("http".to_owned(), http.clone())]);
        let mut process =
            RoleProcess::new("standalone".to_owned(), "standalone", addresses, folder.path().to_owned(), ESKER.into());
        let data = folder.path().join("data").to_string_lossy().into_owned();
        process.args =
            ["--data", &data, "--quic", &quic, "--kafka", "127.0.0.1:0", "--http", &http].map(str::to_owned).to_vec();
        // What is small goes to the bucket as soon as it is closed.
        process.args.extend(["--set", "gateway.objects.share-wait=0s", "--set", FEW_ZEROS].map(str::to_owned));
        process.args.extend(extra.iter().map(|arg| arg.to_string()));
        // Of the S3 server in this process, which takes any.
        let key = |name: &str| (name.to_owned(), "k".to_owned());
        process.env.extend([key("AWS_ACCESS_KEY_ID"), key("AWS_SECRET_ACCESS_KEY")]);
        let mut standalone = Self { folder, quic, process };
        standalone.restart().await;
        standalone
    }

    /// Starts it (again) and waits until it is ready.
    pub async fn restart(&mut self) {
        self.process.spawn().expect("spawned");
        self.process.wait_ready().await.expect("ready");
    }

    /// From the next start on `key` has this value.
    pub fn set(&mut self, key: &str, value: &str) {
        let args = &mut self.process.args;
        let begins = format!("{key}=");
        if let Some(at) = args.iter().position(|arg| arg.starts_with(&begins)) {
            args.drain(at - 1..=at);
        }
        args.extend(["--set".to_owned(), format!("{begins}{value}")]);
    }

    /// From the next start on its environment has this.
    pub fn variable(&mut self, name: &str, value: &str) {
        self.process.env.insert(name.to_owned(), value.to_owned());
    }

    /// From the next start on it writes down everything.
    pub fn tell_all(&mut self) {
        self.process.env.insert("ESKER_LOG".to_owned(), "trace".to_owned());
    }

    /// SIGKILL, and waits until it is gone.
    pub async fn kill(&mut self) {
        self.process.signal(esker_bench::cluster::Signal::Kill).await.expect("killed");
    }

    /// SIGTERM, and waits for its own end.
    pub async fn stop(&mut self) {
        self.process.stop().await.expect("stops by itself");
    }

    /// What it has logged so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.process.log_path()).expect("its log")
    }

    /// A counter or gauge of `/metrics`, all labels together; none if it is not there.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let mut stream = TcpStream::connect(&self.process.addresses["http"]).expect("the HTTP door");
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("sent");
        let mut body = String::new();
        stream.read_to_string(&mut body).expect("text");
        let values = body.lines().filter_map(|line| {
            let (left, value) = line.rsplit_once(' ')?;
            (left.split('{').next() == Some(name)).then(|| value.parse::<f64>().ok()).flatten()
        });
        values.reduce(|a, b| a + b)
    }

    /// Of one of its doors, `http` or `quic`.
    pub fn address(&self, door: &str) -> String {
        self.process.addresses[door].clone()
    }

    /// The description of a condition, while `cluster check` reports it.
    pub fn condition(&self, code: &str) -> Option<String> {
        let output = self.run(&["cluster", "check", "--json"]);
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        report["conditions"].as_array()?.iter().find(|condition| condition["code"] == code).map(ToString::to_string)
    }

    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    pub fn ca(&self) -> PathBuf {
        self.data().join("tls").join("ca.pem")
    }

    /// A client command against this broker.
    pub fn command(&self, args: &[&str]) -> Command {
        client(&self.quic, &self.ca(), args)
    }

    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("the program starts")
    }

    /// Must succeed; gives its stdout.
    pub fn ok(&self, args: &[&str]) -> Vec<u8> {
        ok(self.run(args), args)
    }
}

/// Reports that a test repeats a step. Unlike `eprintln!`, this is also shown if the test passes.
pub fn report_retry(reason: &str) {
    std::io::stderr().write_all(format!("RETRY {reason}\n").as_bytes()).expect("stderr is writable");
}

pub fn client(server: &str, ca: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(ESKER);
    command.args(args).env("ESKER_SERVER", server).env("ESKER_CA", ca).stdin(Stdio::null());
    command
}

pub fn ok(output: Output, args: &[&str]) -> Vec<u8> {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "esker {}: {}: {said}", args.join(" "), output.status);
    output.stdout
}

/// Head and body of what an HTTP door answers.
pub fn get(http: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(http)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The command fails with this status and one line on stderr that holds all the words.
pub fn refused(output: Output, status: i32, words: &[&str]) {
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    assert_eq!(output.status.code(), Some(status), "{said}");
    // Usage errors come with the usage; failures are one line.
    assert!(status == 2 || said.lines().count() == 1, "one line, not: {said}");
    for word in words {
        assert!(said.contains(word), "{word:?} is not in: {said}");
    }
}

/// Text of about `bytes`, lines of 0 to `line_max` bytes, reproducible from `seed`.
pub fn text(seed: u64, bytes: usize, line_max: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes + line_max);
    let mut rng = Rng::new(seed);
    while out.len() < bytes {
        // Mostly short lines, now and then a very long one.
        let longest = if rng.one_in(64) { line_max } else { line_max.min(200) };
        let length = rng.index(longest + 1);
        let end = out.len() + length;
        while out.len() < end {
            let word = rng.u64();
            let chunk = [b"esker ", b"ridge ", b"stream", b"record"][(word % 4) as usize];
            out.extend_from_slice(&chunk[..chunk.len().min(end - out.len())]);
            if word.is_multiple_of(8) && out.len() < end {
                out.push(b'!' + (word >> 32) as u8 % 90);
            }
        }
        out.push(b'\n');
    }
    out
}
