//! Who the program is on AWS: each way to have credentials works, and a missing one is named.
//!
//! All services that give credentials are servers in this process.

use std::path::Path;
use std::process::{Command, Output};

use esker_bench::wait::{until, until_some};
use esker_s3stub::{Fault, Rule, Stub};

use crate::support::{ESKER, Standalone, refused};

const KEYS: &str = r#"{"AccessKeyId":"A","SecretAccessKey":"s","Token":"t","Expiration":"2099-01-01T00:00:00Z"}"#;

/// A bucket, and a home for files of the AWS tools.
struct World {
    home: tempfile::TempDir,
    bucket: Stub,
}

impl World {
    async fn new() -> Self {
        Self { home: tempfile::tempdir().expect("temporary folder"), bucket: Stub::start("b").await.expect("a port") }
    }

    fn write(&self, name: &str, text: &str) -> String {
        let file = self.home.path().join(name);
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("created");
        std::fs::write(&file, text).expect("written");
        file.display().to_string()
    }

    /// `esker bucket check` with nothing in its environment but `variables`.
    async fn check(&self, variables: &[(&str, &str)]) -> Output {
        self.run(&["bucket", "check", &self.bucket.url("p")], variables).await
    }

    async fn run(&self, args: &[&str], variables: &[(&str, &str)]) -> Output {
        let mut command = clean(self.home.path(), variables);
        command.args(args).env("AWS_EC2_METADATA_SERVICE_ENDPOINT", format!("http://{}", self.bucket.address()));
        tokio::task::spawn_blocking(move || command.output().expect("starts")).await.expect("no panic")
    }

    async fn works(&self, variables: &[(&str, &str)]) {
        let output = self.check(variables).await;
        assert!(output.status.success(), "{variables:?}: {output:?}");
    }

    async fn fails(&self, variables: &[(&str, &str)], words: &[&str]) {
        let requests = self.bucket.requests("");
        refused(self.check(variables).await, 1, &[&["credentials are missing"], words].concat());
        assert_eq!(self.bucket.requests(""), requests, "nobody asks without credentials");
    }
}

/// Never asks for the role of the machine that the tests run on: `variables` may only name another service.
fn clean(home: &Path, variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(ESKER);
    command.env_clear().env("HOME", home);
    if !variables.iter().any(|(name, _)| *name == ENDPOINT) {
        command.env("AWS_EC2_METADATA_DISABLED", "true");
    }
    command.envs(variables.iter().copied());
    command
}

const ENDPOINT: &str = "AWS_METADATA_ENDPOINT";

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_profiles_are_used_and_other_profiles_say_what_helps() {
    let world = World::new().await;
    world.fails(&[], &["AWS_ACCESS_KEY_ID is not set"]).await;
    world.fails(&[("AWS_ACCESS_KEY_ID", "A")], &["AWS_SECRET_ACCESS_KEY is not"]).await;
    world.works(&[("AWS_ACCESS_KEY_ID", "A"), ("AWS_SECRET_ACCESS_KEY", "s")]).await;
    let keys = "aws_access_key_id = A\naws_secret_access_key = s\n";
    world.write(".aws/credentials", &format!("[ops]\n{keys}"));
    world.write(".aws/config", "[profile dev]\nsso_session = us\nregion = eu-west-1\n");
    world.works(&[("AWS_PROFILE", "ops"), ("AWS_ACCESS_KEY_ID", "")]).await;
    world
        .fails(&[("AWS_PROFILE", "dev")], &["profile dev signs in with SSO", "export-credentials --profile dev"])
        .await;
    world.fails(&[("AWS_PROFILE", "gone")], &["AWS_PROFILE is gone", ".aws/credentials"]).await;
    world.fails(&[], &["AWS_ACCESS_KEY_ID is not set"]).await;
    world.write(".aws/credentials", &format!("[default]\n{keys}"));
    world.works(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_process_supplies_keys_or_its_failure_is_named() {
    let (world, profile) = (World::new().await, [("AWS_PROFILE", "p")]);
    let runs = |line: &str| world.write(".aws/config", &format!("[profile p]\ncredential_process = {line}\n"));
    let keys = KEYS.replace('{', r#"{"Version":1,"#);
    runs(&format!("/bin/cat \"{}\"", world.write("my keys", &keys)));
    world.works(&profile).await;
    world.write("my keys", &keys.replace("2099", "2001"));
    world.fails(&profile, &["credential_process of profile p", "expired"]).await;
    for (line, cause) in [("/bin/false", "exit status: 1"), ("/bin/echo text", "not JSON"), ("/absent", "cannot run")] {
        runs(line);
        world.fails(&profile, &[cause]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_are_used_and_a_missing_one_is_no_missing_object() {
    let world = World::new().await;
    let service = Stub::start("none").await.expect("a port");
    let address = format!("http://{}", service.address());
    let says = |method, path, code, text| service.fail(Rule::new(method, path, usize::MAX, Fault::Page(code, text)));
    // An instance without a role, and one with.
    says("PUT", "latest/api/token", 200, "token");
    says("GET", "latest/meta-data", 404, "<html>404 - Not Found</html>");
    world.fails(&[(ENDPOINT, &address)], &["this instance has no role"]).await;
    service.heal();
    says("PUT", "latest/api/token", 200, "token");
    says("GET", "security-credentials/esker", 200, KEYS);
    says("GET", "security-credentials/", 200, "esker");
    world.works(&[(ENDPOINT, &address)]).await;
    service.heal();
    // A pod.
    let token = world.write("token", "secret");
    let (uri, file) = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    let pod = [(uri, address.as_str()), (file, token.as_str())];
    says("GET", "", 404, "");
    world.fails(&pod, &["cannot obtain the container's role"]).await;
    service.heal();
    says("GET", "", 200, KEYS);
    world.works(&pod).await;
    world.works(&[pod[0]]).await;
    world.works(&[pod[0], ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "secret")]).await;
    // A service account whose token is not mounted: nobody is asked.
    let account = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "/nonexistent/token"),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/esker"),
        ("AWS_ENDPOINT_URL_STS", address.as_str()),
    ];
    world.fails(&account, &["AWS_WEB_IDENTITY_TOKEN_FILE", "/nonexistent/token"]).await;
    // Nobody listens there any more.
    drop(service);
    world.fails(&[(ENDPOINT, &address)], &["the instance metadata service does not respond"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_continue_while_a_failing_refresh_is_reported() {
    // The library refreshes expired keys at each request. The bucket accepts any keys.
    const DUE: &str = r#"{"AccessKeyId":"A","SecretAccessKey":"s","Token":"t","Expiration":"2001-01-01T00:00:00Z"}"#;
    let (world, service) = (World::new().await, Stub::start("none").await.expect("a port"));
    let responds = |code, text| {
        service.heal();
        service.fail(Rule::new("GET", "", usize::MAX, Fault::Page(code, text)));
    };
    responds(200, DUE);
    let mut broker = Standalone::start(&["--object-store", &world.bucket.url("p")]).await;
    broker.stop().await;
    for name in ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "PROFILE", "ROLE_ARN", "CONTAINER_CREDENTIALS_RELATIVE_URI"] {
        broker.variable(&format!("AWS_{name}"), "");
    }
    for name in ["AWS_CONTAINER_CREDENTIALS_FULL_URI", ENDPOINT] {
        broker.variable(name, &format!("http://{}", service.address()));
    }
    broker.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &world.write("token", "secret"));
    broker.restart().await;
    broker.ok(&["topic", "create", "t"]);
    let upload = || {
        broker.ok(&["produce", "t", "--file", &world.write("input", "record")]);
        broker.ok(&["cluster", "flush"]);
    };
    upload();
    responds(500, "");
    upload();
    let condition = until_some("the condition is raised", || broker.condition("credentials-stale"));
    assert!(condition.contains("cannot obtain the container's role"), "{condition}");
    responds(200, KEYS);
    until("the condition clears", || broker.condition("credentials-stale").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_have_the_precedence_of_the_aws_cli() {
    let (world, other) = (World::new().await, Stub::start("other").await.expect("a port"));
    let [right, wrong] = [&world.bucket, &other].map(|stub| format!("http://{}", stub.address()));
    let profile =
        |name, url| format!("[{name}]\naws_access_key_id = A\naws_secret_access_key = s\nendpoint_url = {url}\n");
    world.write(".aws/credentials", &[profile("right", &right), profile("wrong", &wrong)].concat());
    let (all, s3, url) = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", world.bucket.url("p"));
    for (url, mut variables) in [
        ("s3://b/p", vec![("AWS_PROFILE", "right")]),
        ("s3://b/p", vec![("AWS_PROFILE", "wrong"), (all, right.as_str())]),
        ("s3://b/p", vec![("AWS_PROFILE", "wrong"), (all, wrong.as_str()), (s3, right.as_str())]),
        (url.as_str(), vec![("AWS_PROFILE", "wrong"), (all, wrong.as_str()), (s3, wrong.as_str())]),
    ] {
        // If the endpoint were ignored, the request would still stay on this machine.
        variables.push(("HTTPS_PROXY", &wrong));
        let output = world.run(&["bucket", "check", url], &variables).await;
        assert!(output.status.success() && other.requests("") == 0, "{variables:?}: {output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn googles_rule_for_unfinished_uploads_is_printed() {
    let world = World::new().await;
    let mut command = clean(world.home.path(), &[("GOOGLE_SKIP_SIGNATURE", "true")]);
    let url = format!("gs://b/logs/prod?endpoint=http://{}", world.bucket.address());
    command.args(["bucket", "setup", &url]);
    let output = tokio::task::spawn_blocking(move || command.output().expect("starts")).await.expect("no panic");
    let rules: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON alone");
    assert_eq!(rules["rule"][0]["action"]["type"], "AbortIncompleteMultipartUpload", "{output:?}");
    assert_eq!(rules["rule"][0]["condition"]["matchesPrefix"][0], "logs/prod/");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--lifecycle-file"), "{output:?}");
}
