//! What a node does with the frames of those who connect to it.

use std::sync::Arc;

use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame};
use futures_util::future::BoxFuture;

use crate::link::Peer;
use crate::queue::FrameSender;

/// One incoming connection, as its handlers see it.
#[derive(Clone, Debug)]
pub struct ConnectionCtx {
    pub peer: Arc<Peer>,
    /// For pushes and for answers that come later. Must not be kept after `on_close`.
    pub tx: FrameSender,
    /// Unique in this process.
    pub id: u64,
}

/// What a node does with frames.
///
/// `handle` of one connection's frames is called in the order of arrival, and each call runs until its first wait
/// before the next frame is looked at; after that up to `handlers_max` of them run side by side on the connection's
/// task, so a handler must not compute for long or block. A frame whose handling must be *complete* before the
/// next one is looked at says so with `in_order`: while it waits, nothing more is read, and the peer feels it.
/// A handler is dropped, at any wait, when the connection closes. A panic closes only its connection.
pub trait Service: Send + Sync + 'static {
    /// Some: the answer, sent by the caller. None: no answer, or one that comes later through `ctx.tx`.
    fn handle<'a>(&'a self, ctx: &'a ConnectionCtx, frame: Frame) -> BoxFuture<'a, Option<Frame>>;

    /// True if the next frame must wait until this one is handled.
    fn in_order(&self, _opcode: u16) -> bool {
        false
    }

    fn on_open(&self, _ctx: &ConnectionCtx) {}

    /// Called once per connection, after its last handler ended.
    fn on_close(&self, _ctx: &ConnectionCtx) {}
}

/// The answer to a frame that this side does not know. The connection stays.
pub fn unknown_opcode(frame: &Frame) -> Option<Frame> {
    let text = format!("unknown opcode {}: this node runs another version", frame.opcode);
    refusal(frame, &ErrorInfo::new(ErrorCode::UnknownOpcode, text))
}

/// An error answer.
pub fn refusal(frame: &Frame, error: &ErrorInfo) -> Option<Frame> {
    Some(frame.error_answer(error))
}
