//! Requests and responses as plain data: the door translates between these and Kafka's encodings.

use std::sync::Arc;

use esker_types::points::Commits;
use esker_types::{ErrorCode, PartitionId, ProducerId};

use crate::ask::{Enrol, Enrolled};

/// A producer id with its epoch: who may write for a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    pub producer: ProducerId,
    pub epoch: i16,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Init(Init),
    Join(Join),
    /// A partition asks.
    Enrol(Enrol),
    End(End),
    Describe {
        id: String,
    },
    List(List),
    /// An operator has this producer's open transaction taken back.
    Abort(Identity),
    /// For a recovery point (R65).
    Commits,
}

/// A client takes the id over: whoever had it before is shut out, and its open transaction is taken back first.
#[derive(Clone, Debug, PartialEq)]
pub struct Init {
    pub id: String,
    pub timeout_ms: i32,
    /// What the client had before: it goes on as the same one. None: it is new.
    pub had: Option<Identity>,
    /// Never used before; taken if the id is new or its epochs are used up.
    pub fresh: ProducerId,
    pub connection: u64,
}

/// Partitions that become part of the transaction. The first ones begin it.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub id: String,
    pub identity: Identity,
    pub partitions: Vec<PartitionId>,
    /// Requests of one id count in the order in which their connections were accepted: one that comes on an older connection than
    /// another did before is late.
    pub connection: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct End {
    pub id: String,
    pub identity: Identity,
    pub commit: bool,
    /// The client goes on under the identity of the answer. Older ones keep theirs.
    pub raises: bool,
    pub fresh: ProducerId,
    pub connection: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// Of `Init` and `End`: who the client is from now on.
    Identity(Result<Identity, ErrorCode>),
    /// Of `Join` and `Enrol`.
    Enrolled(Enrolled),
    Described(Option<Described>),
    Listed(Vec<Listed>),
    Aborted(Result<(), ErrorCode>),
    Commits(Result<Commits, ErrorCode>),
    /// The request is late: its connection is to be closed, as nothing that still comes over it counts.
    Late,
}

/// Filters; an empty one lets everything through.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct List {
    pub states: Vec<String>,
    pub producers: Vec<ProducerId>,
    /// Open for longer than this. Negative: any.
    pub running_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub id: Arc<str>,
    pub producer: ProducerId,
    /// As Kafka names it.
    pub state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub state: &'static str,
    pub timeout_ms: i32,
    /// When the open transaction began, milliseconds since the Unix epoch; -1 = none is open.
    pub started_ms: i64,
    pub identity: Identity,
    pub partitions: Vec<PartitionId>,
}

impl Request {
    /// The transactional id that it is about.
    pub fn id(&self) -> Option<&str> {
        match self {
            Request::Init(r) => Some(&r.id),
            Request::Join(r) => Some(&r.id),
            Request::Enrol(r) => Some(&r.id),
            Request::End(r) => Some(&r.id),
            Request::Describe { id } => Some(id),
            Request::List(_) | Request::Abort(_) | Request::Commits => None,
        }
    }

    /// The answer when it can't be served at all: no coordinator here, not loaded.
    pub fn refuse(&self, code: ErrorCode) -> Response {
        match self {
            Request::Init(_) | Request::End(_) => Response::Identity(Err(code)),
            Request::Join(_) | Request::Enrol(_) => Response::Enrolled(Err(code)),
            Request::Describe { .. } => Response::Described(None),
            Request::List(_) => Response::Listed(Vec::new()),
            Request::Abort(_) => Response::Aborted(Err(code)),
            Request::Commits => Response::Commits(Err(code)),
        }
    }

    /// Bytes that the request holds while it waits, about.
    pub fn weight(&self) -> usize {
        let partitions = if let Request::Join(join) = self { join.partitions.len() * 8 } else { 0 };
        256 + self.id().map_or(0, str::len) + partitions
    }
}
