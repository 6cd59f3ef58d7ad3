//! From a URL to a store.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::{ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider};

use super::class::{Class, Gates};
use super::clients::{Client, Clients};
use super::credentials::{self, Told};
use super::endpoint;
use super::error::{Error, Kind};
use super::http::{Connector, Signer};
use super::location::{Location, S3};
use super::metrics::StoreMetrics;
use super::refresh::Refresh;
use super::retry::RetryBudget;
use super::{Inner, Store};
use crate::config::StoreConfig;

/// Keys to an AWS account, as found in the environment.
#[derive(Clone)]
pub struct AwsCredentials {
    pub key_id: String,
    pub secret_key: String,
    pub session_token: Option<String>,
}

impl std::fmt::Debug for AwsCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AwsCredentials(..)")
    }
}

/// What else talks to S3 must know.
pub(super) struct OnAws {
    credentials: AwsCredentialProvider,
    region: Option<String>,
}

type Connected = (Client, Option<OnAws>);

impl Store {
    /// Opens a store without talking to it yet; [`Store::probe`] does that. Credentials come from the environment of
    /// the process (`AWS_…`, `GOOGLE_…`, `AZURE_…`, instance roles).
    ///
    /// # Errors
    /// `Invalid` or `Disk`, in one line.
    pub fn open(url: &str, config: StoreConfig, metrics: StoreMetrics) -> Result<Self, Error> {
        Self::open_as(Location::parse(url)?, None, config, metrics)
    }

    /// As [`Store::open`], for a location that is parsed already, and on S3 with these credentials instead of those of
    /// the environment.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_as(
        mut location: Location,
        credentials: Option<AwsCredentials>,
        config: StoreConfig,
        metrics: StoreMetrics,
    ) -> Result<Self, Error> {
        // The HTTP client takes its cryptography from the process and panics where there is none.
        if rustls::crypto::CryptoProvider::get_default().is_none() {
            rustls::crypto::ring::default_provider().install_default().ok();
        }
        if let Location::S3(s3) = &mut location {
            endpoint::resolve(s3, &env)?;
        }
        let refresh = Refresh::default();
        let (first, aws) = connect(&location, credentials.clone(), &config, &refresh)?;
        let clients = Clients::new(
            first,
            match location {
                Location::Memory | Location::File { .. } => None,
                _ => {
                    let (location, config, refresh) = (location.clone(), config.clone(), refresh.clone());
                    Some(Box::new(move || Ok(connect(&location, credentials.clone(), &config, &refresh)?.0)))
                }
            },
        );
        let gates = Gates::new(&config);
        let budget = RetryBudget::new(config.retry_budget);
        let hedging = super::Hedging::new(config.hedge_percent);
        let inner =
            Inner { clients, aws, refresh, location, config, gates, budget, hedging, metrics, read_only: false.into() };
        Ok(Self { inner: Arc::new(inner), hidden: Arc::default() })
    }

    /// Asks the store whether it is there and lets us in, by looking below the prefix.
    ///
    /// # Errors
    /// One line that tells an unreachable store, a missing bucket, a wrong region, bad credentials and missing
    /// permission apart.
    pub async fn probe(&self) -> Result<(), Error> {
        match &self.inner.location {
            // Listing a folder would walk through all of it.
            Location::File { dir } => std::fs::read_dir(dir).map(|_| ()).map_err(|e| disk(dir, &e)),
            _ => self.list("", None, 1, Class::Foreground).await.map(|_| ()),
        }
    }

    /// The region in which an S3 bucket is looked for, if anything names one.
    pub fn aws_region(&self) -> Option<&str> {
        self.inner.aws.as_ref()?.region.as_deref()
    }

    /// The credentials in use; none if the store is not S3.
    ///
    /// # Errors
    /// `Credentials` if there are none to be had.
    pub async fn aws_credentials(&self) -> Result<Option<AwsCredentials>, Error> {
        let Some(aws) = &self.inner.aws else { return Ok(None) };
        let found = tokio::time::timeout(self.inner.config.attempt_timeout.0, aws.credentials.get_credential()).await;
        let subject = self.inner.location.describe();
        match found {
            Err(_) => Err(Error::new(Kind::Credentials, "open", subject, "the credential service does not respond")),
            Ok(Err(error)) => Err(Error::from_store("open", &subject, error)),
            Ok(Ok(found)) => Ok(Some(AwsCredentials {
                key_id: found.key_id.clone(),
                secret_key: found.secret_key.clone(),
                session_token: found.token.clone(),
            })),
        }
    }
}

/// Variables of the environment. One that is set to nothing, as compose files like to do, is not set.
fn env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A client of the store, with connections of its own.
fn connect(
    location: &Location,
    credentials: Option<AwsCredentials>,
    config: &StoreConfig,
    refresh: &Refresh,
) -> Result<Connected, Error> {
    let connected = match location {
        Location::Memory => {
            let store = Arc::new(InMemory::new());
            return Ok((Client { objects: store.clone(), parts: Some(store) }, None));
        }
        Location::File { dir } => return Ok((Client { objects: folder(dir)?, parts: None }, None)),
        Location::S3(s3) => amazon(s3, credentials, config, refresh),
        Location::Google { bucket, endpoint, .. } => google(bucket, endpoint.as_deref(), config, refresh),
        Location::Azure { container, account, endpoint, .. } => {
            azure(container, account.as_deref(), endpoint.as_deref(), config, refresh)
        }
    };
    connected.map_err(|e| opening(location, e))
}

fn opening(location: &Location, error: object_store::Error) -> Error {
    let mut error = Error::from_store("open", &location.describe(), error);
    if error.kind.retryable() || error.kind == Kind::BadAnswer {
        // Nothing was sent yet: what failed is the configuration.
        error.kind = Kind::Invalid;
    }
    error
}

fn folder(dir: &Path) -> Result<Arc<dyn ObjectStore>, Error> {
    std::fs::create_dir_all(dir).map_err(|e| disk(dir, &e))?;
    let store =
        LocalFileSystem::new_with_prefix(dir).map_err(|e| Error::from_store("open", &dir.display().to_string(), e))?;
    // Without fsync an object could be committed to metadata and be gone after a power cut.
    Ok(Arc::new(store.with_fsync(true)))
}

fn disk(dir: &Path, error: &std::io::Error) -> Error {
    let kind = if error.kind() == std::io::ErrorKind::PermissionDenied { Kind::Denied } else { Kind::Disk };
    Error::new(kind, "open", format!("file://{}", dir.display()), error.to_string())
}

/// Retries are ours: under one budget and deadline, with metrics, and knowing which outcomes are unknown.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, retry_timeout: Duration::from_secs(1), ..RetryConfig::default() }
}

/// Time-outs of a try are ours too, because they depend on its size.
fn client(config: &StoreConfig, plain_http: bool) -> ClientOptions {
    ClientOptions::new()
        .with_timeout_disabled()
        .with_connect_timeout(config.connect_timeout.0)
        .with_allow_http(plain_http)
}

fn is_plain(endpoint: Option<&str>) -> bool {
    endpoint.is_some_and(|e| e.starts_with("http://"))
}

fn amazon(
    s3: &S3,
    credentials: Option<AwsCredentials>,
    config: &StoreConfig,
    refresh: &Refresh,
) -> Result<Connected, object_store::Error> {
    let plain = is_plain(s3.endpoint.as_deref());
    let settings = std::env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.into_string().ok()?);
        let key = name.starts_with("AWS_").then(|| name.to_ascii_lowercase().parse().ok())??;
        (!value.is_empty() && !endpoint::VARIABLES.contains(&name.as_str())).then_some((key, value))
    });
    let mut builder = settings
        .fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value))
        .with_bucket_name(&s3.bucket)
        .with_client_options(client(config, plain))
        .with_http_connector(Connector::Plain)
        .with_retry(no_retries())
        // Some compatible stores lack the bulk request, and deletes are rare.
        .with_disable_bulk_delete(true)
        .with_virtual_hosted_style_request(s3.endpoint.is_none() && !s3.in_path());
    if let Some(endpoint) = &s3.endpoint {
        builder = builder.with_endpoint(virtual_host(endpoint, s3)).with_allow_http(plain);
        builder = builder.with_virtual_hosted_style_request(!s3.in_path());
    }
    if let Some(region) = &s3.region {
        builder = builder.with_region(region);
    }
    let credentials: AwsCredentialProvider = match credentials {
        Some(AwsCredentials { key_id, secret_key, session_token: token }) => {
            Arc::new(StaticCredentialProvider::new(AwsCredential { key_id, secret_key, token }))
        }
        None => {
            if builder.get_config_value(&AmazonS3ConfigKey::Region).is_none()
                && let Some(region) = credentials::profile_setting("region", &env)
            {
                builder = builder.with_region(region);
            }
            refresh.wrap(credentials::Aws::provider(&builder, &env)?)
        }
    };
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region);
    let signer =
        Signer { credentials: credentials.clone(), region: region.as_deref().unwrap_or("us-east-1").to_owned() };
    let builder = builder.with_credentials(credentials.clone()).with_http_connector(Connector::S3(signer));
    let store = Arc::new(builder.build()?);
    Ok((Client { objects: store.clone(), parts: Some(store) }, Some(OnAws { credentials, region })))
}

/// With an endpoint the library takes the host as it is: a bucket that is not in the path belongs into it.
fn virtual_host(endpoint: &str, s3: &S3) -> String {
    match endpoint.split_once("://") {
        Some((scheme, host)) if !s3.in_path() => format!("{scheme}://{}.{host}", s3.bucket),
        _ => endpoint.to_owned(),
    }
}

const GOOGLE_HELP: &str =
    "name a key file by GOOGLE_APPLICATION_CREDENTIALS, or run where a service account is attached";
const AZURE_HELP: &str = "set AZURE_STORAGE_ACCOUNT_KEY, or run where a managed identity is attached";

fn google(
    bucket: &str,
    endpoint: Option<&str>,
    config: &StoreConfig,
    refresh: &Refresh,
) -> Result<Connected, object_store::Error> {
    let mut builder = GoogleCloudStorageBuilder::from_env()
        .with_bucket_name(bucket)
        .with_client_options(client(config, is_plain(endpoint)))
        .with_http_connector(Connector::Plain)
        .with_retry(no_retries());
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let credentials = Arc::new(Told(builder.clone().build()?.credentials().clone(), GOOGLE_HELP));
    let store = Arc::new(builder.with_credentials(refresh.wrap(credentials)).build()?);
    Ok((Client { objects: store.clone(), parts: Some(store) }, None))
}

fn azure(
    container: &str,
    account: Option<&str>,
    endpoint: Option<&str>,
    config: &StoreConfig,
    refresh: &Refresh,
) -> Result<Connected, object_store::Error> {
    let mut builder = MicrosoftAzureBuilder::from_env()
        .with_container_name(container)
        .with_client_options(client(config, is_plain(endpoint)))
        .with_http_connector(Connector::Plain)
        .with_retry(no_retries());
    if let Some(account) = account {
        builder = builder.with_account(account);
    }
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint.to_owned()).with_allow_http(is_plain(Some(endpoint)));
    }
    let credentials = Arc::new(Told(builder.clone().build()?.credentials().clone(), AZURE_HELP));
    let store = Arc::new(builder.with_credentials(refresh.wrap(credentials)).build()?);
    Ok((Client { objects: store.clone(), parts: Some(store) }, None))
}
