//! Credentials: where those for AWS come from, and that failing to get any is no answer of the store.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, HeaderValue, Result, StaticCredentialProvider};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::{Kind, classify};
use super::http::Connector;
use super::profile::{Found, Profile};

/// Why there are no credentials. Whoever gives them answers over HTTP too, and its 404 must not pass for one of the store.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoCredentials(pub String);

pub(super) fn none(why: String) -> object_store::Error {
    object_store::Error::Generic { store: "credentials", source: Box::new(NoCredentials(why)) }
}

/// Has every failure to get credentials say that it is one, and what would help.
#[derive(Debug)]
pub(super) struct Told<C>(pub Arc<dyn CredentialProvider<Credential = C>>, pub &'static str);

impl<C: Debug + Send + Sync + 'static> CredentialProvider for Told<C> {
    type Credential = C;

    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, Result<Arc<C>>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move {
            let Self(service, help) = self;
            service.get_credential().await.map_err(|error| none(format!("{help}; {}", classify(&error).1)))
        })
    }
}

/// Whose role a process may take without keys of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    WebIdentity,
    Container,
    Instance,
    /// Those of instances are switched off.
    Nobody,
}

/// Keys of the environment, else those of the profile that it names, else the role of the pod, container or instance, else the
/// default profile.
#[derive(Debug)]
pub(super) struct Aws {
    profile: Profile,
    role: Role,
    gives_role: Option<AwsCredentialProvider>,
    /// A role was had: whoever has one does not turn into somebody else when it can't be renewed for once.
    has_role: AtomicBool,
    /// Keys of the profile, and when to read them again.
    keys: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
    /// Concurrent requests share one run of `credential_process`.
    reading: tokio::sync::Mutex<()>,
}

/// The tools that write keys into a profile renew them within the hour.
const READ_AGAIN: Duration = Duration::from_secs(60);
/// Services that give roles are on the machine or next to it.
const PATIENCE: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(100);

impl Aws {
    /// `settings` are those of the environment, `env` gives variables that are set and not empty.
    ///
    /// # Errors
    /// Half a pair of keys.
    pub fn provider(settings: &AmazonS3Builder, env: &dyn Fn(&str) -> Option<String>) -> Result<AwsCredentialProvider> {
        match (settings.get_config_value(&Key::AccessKeyId), settings.get_config_value(&Key::SecretAccessKey)) {
            (Some(key_id), Some(secret_key)) => {
                let given = AwsCredential { key_id, secret_key, token: settings.get_config_value(&Key::Token) };
                return Ok(Arc::new(StaticCredentialProvider::new(given)));
            }
            (Some(_), None) => return Err(none("AWS_ACCESS_KEY_ID is set, AWS_SECRET_ACCESS_KEY is not".to_owned())),
            (None, Some(_)) => return Err(none("AWS_SECRET_ACCESS_KEY is set, AWS_ACCESS_KEY_ID is not".to_owned())),
            (None, None) => {}
        }
        let has = |key| settings.get_config_value(&key).is_some();
        let role = if has(Key::WebIdentityTokenFile) && has(Key::RoleArn) {
            Role::WebIdentity
        } else if has(Key::ContainerCredentialsRelativeUri) || has(Key::ContainerCredentialsFullUri) {
            Role::Container
        } else if env("AWS_EC2_METADATA_DISABLED").is_some_and(|off| off.eq_ignore_ascii_case("true")) {
            Role::Nobody
        } else {
            Role::Instance
        };
        let gives_role = match role {
            Role::Nobody => None,
            Role::Container if !has(Key::ContainerAuthorizationTokenFile) => {
                Some(without_token_file(settings.clone(), env)?.build()?.credentials().clone())
            }
            // The library's own, which it gives to stores without keys.
            _ => Some(with_service(settings.clone(), env).build()?.credentials().clone()),
        };
        let (has_role, keys) = (AtomicBool::new(false), Mutex::new(None));
        Ok(Arc::new(Self { profile: Profile::of(env), role, gives_role, has_role, keys, reading: ().into() }))
    }

    /// Keys of the profile, or what it gives instead.
    async fn of_profile(&self) -> std::result::Result<Arc<AwsCredential>, Found> {
        let _turn = self.reading.lock().await;
        if let Some((until, keys)) = &*self.keys.lock()
            && Instant::now() < *until
        {
            return Ok(keys.clone());
        }
        let profile = self.profile.clone();
        let read = tokio::task::spawn_blocking(move || profile.read()).await;
        let (keys, reuse) = match read.unwrap_or(Found::Nothing) {
            Found::Keys { key_id, secret_key, token } => (AwsCredential { key_id, secret_key, token }, READ_AGAIN),
            Found::Process(line) => super::process::run(&line).await.map_err(Found::Failed)?,
            other => return Err(other),
        };
        let keys = Arc::new(keys);
        *self.keys.lock() = Some((Instant::now() + reuse, keys.clone()));
        Ok(keys)
    }

    async fn of_role(&self) -> std::result::Result<Arc<AwsCredential>, String> {
        let Some(service) = &self.gives_role else {
            return Err("AWS_EC2_METADATA_DISABLED disables instance roles".to_owned());
        };
        let ask = async || match tokio::time::timeout(PATIENCE, service.get_credential()).await {
            Ok(asked) => asked.map_err(|error| classify(&error)),
            Err(_) => Err((Kind::Timeout, "no answer".to_owned())),
        };
        let mut asked = ask().await;
        // These services are known to be overloaded for a moment.
        if matches!(asked, Err((Kind::Unavailable, _))) {
            tokio::time::sleep(PAUSE).await;
            asked = ask().await;
        }
        let (kind, why) = match asked {
            Ok(keys) => {
                self.has_role.store(true, Ordering::Relaxed);
                return Ok(keys);
            }
            Err(failed) => failed,
        };
        Err(match (self.role, kind) {
            (Role::Instance, Kind::Unreachable | Kind::Timeout) => {
                "there is no instance role: the instance metadata service does not respond".to_owned()
            }
            (Role::Instance, Kind::NotFound | Kind::BadAnswer) => "this instance has no role: attach one".to_owned(),
            (Role::Instance, _) => format!("the instance metadata service returned no role: {why}"),
            (Role::Container, _) => {
                format!("cannot obtain the container's role (AWS_CONTAINER_CREDENTIALS_...): {why}")
            }
            (Role::WebIdentity | Role::Nobody, _) => {
                format!("cannot assume the role AWS_ROLE_ARN with AWS_WEB_IDENTITY_TOKEN_FILE: {why}")
            }
        })
    }

    async fn find(&self) -> Result<Arc<AwsCredential>> {
        let Profile { name, named, files } = &self.profile;
        let mut given = Found::Nothing;
        // Once keys of the default profile are in use there is no role to ask for.
        if *named || self.keys.lock().is_some() {
            match self.of_profile().await {
                Ok(keys) => return Ok(keys),
                Err(other) => given = other,
            }
        }
        let failed = |why: &str| format!("the credential_process of profile {name} failed: {why}");
        // A failed refresh must not change the node's identity.
        if let (Found::Failed(why), true) = (&given, self.keys.lock().is_some()) {
            return Err(none(failed(why)));
        }
        let no_role = match self.of_role().await {
            Ok(keys) => return Ok(keys),
            Err(why) => why,
        };
        let may_be_default =
            matches!(self.role, Role::Instance | Role::Nobody) && !self.has_role.load(Ordering::Relaxed);
        if !named && may_be_default {
            match self.of_profile().await {
                Ok(keys) => return Ok(keys),
                Err(other) => given = other,
            }
        }
        Err(none(match given {
            Found::Otherwise(way) => format!(
                "profile {name} {way}, which requires the AWS CLI: use a second profile with `credential_process = aws \
                 configure export-credentials --profile {name}`; {no_role}"
            ),
            Found::Failed(why) => format!("{}; {no_role}", failed(&why)),
            _ if *named => {
                let [keys, settings] = files.each_ref().map(|file| file.display());
                format!("AWS_PROFILE is {name}, of which neither {keys} nor {settings} has keys; {no_role}")
            }
            _ => format!("AWS_ACCESS_KEY_ID is not set, nor AWS_PROFILE; {no_role}"),
        }))
    }
}

impl CredentialProvider for Aws {
    type Credential = AwsCredential;

    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, Result<Arc<AwsCredential>>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.find())
    }
}

/// A setting of `AWS_PROFILE`, if that profile's keys are used.
pub(super) fn profile_setting(key: &str, env: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let profile = Profile::of(env);
    let used = profile.named && env("AWS_ACCESS_KEY_ID").is_none();
    if used && matches!(profile.read(), Found::Keys { .. } | Found::Process(_)) { profile.setting(key) } else { None }
}

/// The library requires a token file. The AWS CLI also takes the token from a variable, or sends none.
fn without_token_file(settings: AmazonS3Builder, env: &dyn Fn(&str) -> Option<String>) -> Result<AmazonS3Builder> {
    let token = env("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(|token| HeaderValue::from_str(&token)).transpose();
    let mut token =
        token.map_err(|_| none("AWS_CONTAINER_AUTHORIZATION_TOKEN contains a control character".to_owned()))?;
    token.iter_mut().for_each(|token| token.set_sensitive(true));
    Ok(settings
        .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null")
        .with_http_connector(Connector::Token(token)))
}

/// With the service of instances where the AWS tools are told to look for it.
fn with_service(settings: AmazonS3Builder, env: &dyn Fn(&str) -> Option<String>) -> AmazonS3Builder {
    match env("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        Some(endpoint) if settings.get_config_value(&Key::MetadataEndpoint).is_none() => {
            settings.with_metadata_endpoint(endpoint.trim_end_matches('/'))
        }
        _ => settings,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_of_instances_is_where_either_variable_says() {
        let env = |name: &str| (name == "AWS_EC2_METADATA_SERVICE_ENDPOINT").then(|| "http://127.0.0.1:1/".to_owned());
        let endpoint = |settings| with_service(settings, &env).get_config_value(&Key::MetadataEndpoint);
        assert_eq!(endpoint(AmazonS3Builder::new()).as_deref(), Some("http://127.0.0.1:1"));
        let named = AmazonS3Builder::new().with_metadata_endpoint("http://127.0.0.1:2");
        assert_eq!(endpoint(named).as_deref(), Some("http://127.0.0.1:2"));
    }
}
