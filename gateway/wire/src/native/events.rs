//! `CALL_EVENTS`: recent cluster events. Any gateway serves it, and queries all nodes.

pub use esker_types::condition::EventInfo;

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetEvents {}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedEvents {
    /// The newest first.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<EventInfo>,
}
