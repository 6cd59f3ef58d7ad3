//! `CALL_ABOUT_NODE`: the details of one node. Any gateway forwards the request to that node.

use esker_types::about::AskAbout;

/// The response is [`esker_types::about::About`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetAboutNode {
    /// Configured node name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `gateway`, `bookie` or `metadata`, where nodes of several roles have the name; else empty.
    #[prost(string, tag = "2")]
    pub role: String,
    #[prost(message, required, tag = "3")]
    pub ask: AskAbout,
}
