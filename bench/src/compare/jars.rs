//! The jars of a peer that runs on Java, fetched by Maven.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::process::Command;

use super::Missing;

const START_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Jars {
    libs: PathBuf,
}

impl Jars {
    /// Takes the dependencies of the Maven project `pom` from `folder`, or fetches them there.
    ///
    /// # Errors
    /// [`Missing`] without Java or Maven, or if no repository can be reached.
    pub async fn at(folder: &Path, pom: &str) -> Result<Self> {
        // Maven resolves paths against its project.
        let folder = std::path::absolute(folder)?;
        let (libs, done, wanted) = (folder.join("libs"), folder.join("pom.xml"), folder.join("wanted.xml"));
        require("java").await?;
        if std::fs::read_to_string(&done).is_ok_and(|fetched| fetched == pom) {
            return Ok(Self { libs });
        }
        require("mvn").await?;
        // It may hold the jars of another version.
        std::fs::remove_dir_all(&libs).ok();
        std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        std::fs::write(&wanted, pom)?;
        let mut fetch = Command::new("mvn");
        fetch.args(["-B", "-q", "dependency:copy-dependencies"]).arg("-f").arg(&wanted);
        let fetched = fetch.arg(format!("-DoutputDirectory={}", libs.display())).output().await?;
        if !fetched.status.success() {
            let output = String::from_utf8_lossy(&fetched.stdout);
            let reason = output.lines().find(|line| line.contains("ERROR")).unwrap_or("no reason given");
            bail!(Missing(format!("Maven cannot fetch the peer: {reason}")));
        }
        std::fs::rename(wanted, done)?;
        Ok(Self { libs })
    }

    /// Runs a main class or a source file with a heap of this size.
    pub fn java(&self, class: &str, megabytes: u32) -> Command {
        self.java_with(&[], class, megabytes)
    }

    /// The same with further options of the JVM.
    pub fn java_with(&self, options: &[&str], class: &str, megabytes: u32) -> Command {
        let mut command = Command::new("java");
        command.arg(format!("-Xmx{megabytes}m")).args(options).arg("-cp").arg(self.libs.join("*")).arg(class);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }
}

async fn require(program: &str) -> Result<()> {
    let found = Command::new(program).arg("-version").stdout(Stdio::null()).stderr(Stdio::null()).status().await;
    if !found.is_ok_and(|status| status.success()) {
        bail!(Missing(format!("{program} is not installed")));
    }
    Ok(())
}

/// Waits until a peer listens on all its loopback ports.
pub async fn listening(peer: &str, ports: &[u16]) -> Result<()> {
    let until = Instant::now() + START_TIMEOUT;
    for port in ports {
        while tokio::net::TcpStream::connect(("127.0.0.1", *port)).await.is_err() {
            if Instant::now() > until {
                bail!("{peer} did not start within {START_TIMEOUT:?}");
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}
