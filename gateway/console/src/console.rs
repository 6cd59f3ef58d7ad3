use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use esker_client::{ClientConfig, Identity};
use tower_service::Service;

use crate::caller::{AddressProver, Callers};
use crate::form::Form;
use crate::public_url::PublicUrl;
use crate::trouble::{ENDED, Trouble};
use crate::{api, guard, pages};

/// For one answer, whatever it takes to ask the cluster.
const PATIENCE: Duration = Duration::from_secs(20);

/// The system gives no random numbers: without them there are no secrets.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the operating system's random number generator failed")]
pub struct NoRandomness;

/// Answers requests about one cluster. Clones are the same console.
#[derive(Clone, Debug)]
pub struct Console {
    callers: Arc<Callers>,
    routes: Router,
    /// Reached from this machine alone, so that what is said needs no secrecy.
    is_local: bool,
    public_url: Option<PublicUrl>,
}

impl Console {
    /// `identity` is that of everybody who comes without a login: of the person at whose machine it runs, or nobody's.
    ///
    /// # Errors
    /// See [`NoRandomness`].
    pub fn new(cluster: ClientConfig, identity: Option<Identity>, is_local: bool) -> Result<Self, NoRandomness> {
        Self::with(cluster, identity, is_local, None)
    }

    /// A console in a gateway's process. It passes on each user's address, which requests must carry as [`ConnectInfo`].
    ///
    /// # Errors
    /// See [`NoRandomness`].
    pub fn in_gateway(
        cluster: ClientConfig,
        is_local: bool,
        prover: AddressProver,
        public_url: Option<PublicUrl>,
    ) -> Result<Self, NoRandomness> {
        Ok(Self { public_url, ..Self::with(cluster, None, is_local, Some(prover))? })
    }

    fn with(
        mut cluster: ClientConfig,
        identity: Option<Identity>,
        is_local: bool,
        prover: Option<AddressProver>,
    ) -> Result<Self, NoRandomness> {
        cluster.connections_per_gateway = 1;
        cluster.call_timeout = Duration::from_secs(10);
        let callers = Arc::new(Callers::new(cluster, identity, prover).ok_or(NoRandomness)?);
        let routes = pages::routes().merge(api::routes()).with_state(callers.clone());
        Ok(Self { callers, routes, is_local, public_url: None })
    }

    /// Never fails: what goes wrong is an answer too.
    pub async fn answer(&self, request: Request) -> Response {
        let (path, is_api) = (request.uri().path_and_query().map(ToString::to_string), is_api(&request));
        let mut response = match tokio::time::timeout(PATIENCE, self.reply(request, is_api)).await {
            Ok(response) => response,
            Err(_) => tell(&Trouble::new(StatusCode::GATEWAY_TIMEOUT, "the request timed out; try again"), is_api, ""),
        };
        if let Some(trouble) = response.extensions_mut().remove::<Trouble>() {
            response = tell(&trouble, is_api, path.as_deref().unwrap_or("/"));
        }
        guard::dress(response.headers_mut());
        response
    }

    async fn reply(&self, request: Request, is_api: bool) -> Response {
        match self.admit(request, is_api).await {
            Ok((request, session)) => {
                // A router is always ready, and its errors are answers.
                let response = match self.routes.clone().call(request).await {
                    Ok(response) => response,
                    Err(never) => match never {},
                };
                let refused = response
                    .extensions()
                    .get::<Trouble>()
                    .is_some_and(|trouble| matches!(trouble.status, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED));
                if refused && self.callers.ended(session).await {
                    return answer_of(Trouble::login(ENDED));
                }
                response
            }
            Err(trouble) => answer_of(trouble),
        }
    }

    /// The request with who asks, and with its form if it is one of ours.
    async fn admit(
        &self,
        mut request: Request,
        is_api: bool,
    ) -> Result<(Request, Option<crate::caller::Marked>), Trouble> {
        let public_url = self.public_url.as_ref();
        guard::host(request.headers(), self.is_local, public_url)?;
        guard::origin(request.headers(), request.method(), is_api, public_url)?;
        if pages::is_open(request.uri().path()) || request.uri().path() == api::DOCUMENT {
            return Ok((request, None));
        }
        let is_secure = public_url.map_or(!self.is_local, PublicUrl::is_https);
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.ip().to_canonical());
        let visitor = self.callers.visitor(request.headers(), is_secure, peer);
        if *request.method() == Method::POST && !is_api {
            let (head, body) = request.into_parts();
            let form = Form::read(body).await?;
            if !self.callers.is_ours(&visitor, form.get("token").unwrap_or_default()) {
                return Err(Trouble::new(StatusCode::FORBIDDEN, "this form has expired: reload its page"));
            }
            request = Request::from_parts(head, Body::empty());
            request.extensions_mut().insert(form);
        }
        let mut session = None;
        if !pages::is_login(request.uri().path()) {
            let caller = self.callers.caller(&visitor).await?;
            session = caller.session;
            request.extensions_mut().insert(caller);
        }
        request.extensions_mut().insert(visitor);
        Ok((request, session))
    }
}

fn is_api(request: &Request) -> bool {
    request.uri().path().starts_with("/api/")
}

fn answer_of(trouble: Trouble) -> Response {
    axum::response::IntoResponse::into_response(trouble)
}

/// For programs in JSON, for people as a page; who has to log in is led there.
fn tell(trouble: &Trouble, is_api: bool, path: &str) -> Response {
    if !is_api {
        return pages::trouble(trouble, path);
    }
    let mut response = api::trouble(trouble);
    if trouble.status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Esker\""));
    }
    response
}
