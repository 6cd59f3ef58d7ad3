use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

/// The client's credentials.
#[derive(Clone, Debug)]
pub enum Identity {
    /// SCRAM authentication. The password is never sent.
    Password(Login),
    /// OAuth authentication.
    Tokens(Tokens),
    /// Mutual TLS, with a certificate chain and its private key (PEM).
    Certificate { chain: PathBuf, key: PathBuf },
}

#[derive(Clone)]
pub struct Login {
    pub user: String,
    pub password: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

type Asking = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;

/// A source of OAuth tokens. It is called for each connection, and again before a token expires.
#[derive(Clone)]
pub struct Tokens {
    ask: Arc<dyn Fn() -> Asking + Send + Sync>,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

impl Tokens {
    /// `ask` returns a token, or an error message.
    pub fn new<Ask, Asked>(ask: Ask) -> Self
    where
        Ask: Fn() -> Asked + Send + Sync + 'static,
        Asked: Future<Output = Result<String, String>> + Send + 'static,
    {
        Self { ask: Arc::new(move || Box::pin(ask())) }
    }

    /// Reads the token from a file each time, so that another process can renew it.
    pub fn in_file(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self::new(move || {
            let read = esker_text::read(&path).map(|text| text.trim().to_owned());
            let token = read.map_err(|error| format!("can't read a token from {}: {error}", path.display()));
            std::future::ready(token)
        })
    }

    pub(crate) async fn next(&self) -> Result<String, String> {
        (self.ask)().await
    }
}
