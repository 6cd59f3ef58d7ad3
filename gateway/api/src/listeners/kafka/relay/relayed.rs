//! The far end of relay links. A request is served as if its client were connected here, and is never relayed again.

use std::collections::HashMap;
use std::sync::Arc;

use esker_gateway_core::relay::RelayedClient;
use esker_gateway_data::config::Rights;
use esker_gateway_data::security::auth::Principal;
use esker_kafka::{DecodeLimits, Reader, Request, RequestHeader};
use esker_net::ConnectionCtx;
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, ErrorCode, Frame, opcode};
use parking_lot::Mutex;

use super::intake::Intake;
use crate::listeners::kafka::apis;
use crate::listeners::kafka::connection::charged;
use crate::listeners::kafka::downgrade::downgrade;
use crate::listeners::kafka::fetch::Fetcher;
use crate::listeners::kafka::listener::{KafkaDoor, OpenConnection};
use crate::listeners::kafka::session::{Call, Session};
use crate::listeners::kafka::share::ShareSessions;

/// The entry gateway holds a relayed response outside `kafka.fetch-total`.
const SHARE_FETCH_BYTES_MAX: i32 = 1 << 20;

pub struct Relayed {
    listeners: Vec<Arc<KafkaDoor>>,
    /// By link.
    clients: Mutex<HashMap<u64, Arc<Client>>>,
}

struct Client {
    session: Session,
    intake: Intake,
    state: tokio::sync::Mutex<(Fetcher, ShareSessions)>,
    _counted: OpenConnection,
}

impl Relayed {
    pub fn new(listeners: Vec<Arc<KafkaDoor>>) -> Self {
        Self { listeners, clients: Mutex::default() }
    }

    /// None: the response follows later.
    pub async fn handle(&self, ctx: &ConnectionCtx, frame: &Frame) -> Result<Option<Frame>, ErrorInfo> {
        if frame.opcode == opcode::gateway::RELAY_OPEN {
            let client = self.open(ctx, frame.decode_control().map_err(invalid)?)?;
            self.clients.lock().insert(ctx.id, Arc::new(client));
            return Ok(Some(frame.answer(&())));
        }
        let client = self.clients.lock().get(&ctx.id).cloned().ok_or_else(|| invalid("the link has no client"))?;
        if frame.opcode == opcode::gateway::RELAY {
            return client.serve(frame).await.map(Some);
        }
        let door = &client.session.door;
        let result =
            client.intake.append(&door.gateway, frame.decode_control().map_err(invalid)?, frame.payload_bytes()).await;
        let (request, tx) = (Frame::new(frame.opcode, frame.request_id, &()), ctx.tx.clone());
        door.tasks.spawn(async move { tx.send(request.answer(&result.await)).await });
        Ok(None)
    }

    pub fn close(&self, ctx: &ConnectionCtx) {
        self.clients.lock().remove(&ctx.id);
    }

    fn open(&self, ctx: &ConnectionCtx, open: RelayedClient) -> Result<Client, ErrorInfo> {
        let door = self.listeners.iter().find(|door| door.listener.name == open.listener);
        let door = door.ok_or_else(|| invalid(format!("this gateway has no listener {:?}", open.listener)))?;
        let own = door.listener.config.asks();
        let rights = if open.needs_acls(own == Rights::Rules) { Rights::Rules } else { own };
        let mut principal = Principal::anonymous(open.host::<AllRules>(&ctx.peer.address).map_err(invalid)?, rights);
        (principal.name, principal.generation) = (open.principal.into(), open.generation);
        let _counted = door
            .admit(principal.from)
            .ok_or_else(|| ErrorInfo::new(ErrorCode::Overloaded, "too many Kafka connections"))?;
        let session = Session::new(door.clone(), principal, None);
        let state = (Fetcher::new(&session, None), ShareSessions::default()).into();
        Ok(Client { session, intake: Intake::default(), state, _counted })
    }
}

impl Client {
    async fn serve(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let (session, (fetcher, shares)) = (&self.session, &mut *self.state.lock().await);
        let mut reader = Reader::new(frame.payload_bytes(), DecodeLimits::default());
        let header = RequestHeader::decode(&mut reader).map_err(invalid)?;
        let mut request = Request::decode(&header, &mut reader).map_err(invalid)?;
        match &mut request {
            Request::Produce(_) => return Err(invalid("Produce cannot be relayed")),
            Request::ShareFetch(fetch) => fetch.max_bytes = fetch.max_bytes.min(SHARE_FETCH_BYTES_MAX),
            _ => {}
        }
        session.unmuted().await;
        let call = Call { version: header.version, client_id: header.client_id.unwrap_or_default() };
        let (mut response, _) = charged(session, &call, apis::answer(session, (fetcher, shares), &call, request)).await;
        if session.is_over() {
            return Err(invalid("the client has a newer connection"));
        }
        downgrade(&mut response, call.version);
        Ok(Frame { payload: response.encode(call.version, header.correlation_id), ..frame.answer(&()) })
    }
}

fn invalid(reason: impl ToString) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, reason.to_string())
}
