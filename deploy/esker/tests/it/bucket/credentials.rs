//! Who the program is on AWS: each way to have credentials works, and a missing one is named.
//!
//! All services that give credentials are servers in this process.

use std::path::Path;
use std::process::{Command, Output};

use esker_s3stub::{Fault, Rule, Stub};

use crate::support::{ESKER, refused};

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
        let mut command = clean(self.home.path(), variables);
        command.args(["bucket", "check", &self.bucket.url("p")]);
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
