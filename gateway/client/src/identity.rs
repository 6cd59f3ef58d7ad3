use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

/// Who a client is to a cluster that wants to know.
#[derive(Clone, Debug)]
pub enum Identity {
    /// By a password, which is proved and never sent.
    Password(Login),
    /// By the tokens of an identity provider.
    Tokens(Tokens),
    /// By a certificate: its chain and its key, PEM.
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

/// Where tokens come from: asked for each connection, and again before the last one is over.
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
    /// `ask` gives a token, or why there is none.
    pub fn new<Ask, Asked>(ask: Ask) -> Self
    where
        Ask: Fn() -> Asked + Send + Sync + 'static,
        Asked: Future<Output = Result<String, String>> + Send + 'static,
    {
        Self { ask: Arc::new(move || Box::pin(ask())) }
    }

    /// The one that is in a file, whoever renews it there.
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
