//! Numbers of all frames, in one place so that none is given out twice. Never reuse one.

/// Both directions, first frame of a connection.
pub const HELLO: u16 = 1;
/// Liveness probe; the answer's control part is the answering side's `Hello`.
pub const PING: u16 = 2;
/// To any node, from any other: what needs a person. A node of an older version does not know it.
pub const CONDITIONS: u16 = 3;
/// Client to gateway, behind the hellos, where the gateway wants a login.
pub const LOGIN: u16 = 4;
/// To any node, from any other: what do you tell of your process? See [`crate::about`]. A node of an older version does not know it.
pub const ABOUT: u16 = 5;
/// Gateway to bookie or gateway: keep these records in memory for a request that will refer to them.
pub const STAGE: u16 = 6;

/// Native clients, 100-199.
pub mod client {
    pub const PRODUCE_OPEN: u16 = 100;
    pub const PRODUCE: u16 = 101;
    pub const MIRROR_OPEN: u16 = 102;
    pub const MIRROR_APPEND: u16 = 103;
    pub const READ_OPEN: u16 = 110;
    pub const READ_BATCHES: u16 = 111;
    pub const SUBSCRIBE_OPEN: u16 = 112;
    pub const SUBSCRIBE_PARTITIONS: u16 = 113;
    pub const SUBSCRIBE_DELIVER: u16 = 114;
    pub const SUBSCRIBE_CREDIT: u16 = 115;
    pub const SUBSCRIBE_ACK: u16 = 116;
    pub const SUBSCRIBE_REVOKE: u16 = 117;
    pub const CALL_CREATE_SUBSCRIPTION: u16 = 190;
    pub const CALL_LIST_SUBSCRIPTIONS: u16 = 191;
    pub const CALL_DESCRIBE_SUBSCRIPTION: u16 = 192;
    pub const CALL_ALTER_SUBSCRIPTION: u16 = 193;
    pub const CALL_DELETE_SUBSCRIPTION: u16 = 194;
    pub const CALL_SUBSCRIPTION_STATUS: u16 = 195;
    pub const CALL_SKIP_RECORDS: u16 = 196;
    pub const CALL_REDRIVE_RECORDS: u16 = 197;
    pub const CALL_RESET_SUBSCRIPTION: u16 = 198;
    pub const CALL_TOPIC_OVERRIDES: u16 = 199;
    pub const CALL_METADATA: u16 = 120;
    pub const CALL_CREATE_TOPIC: u16 = 121;
    pub const CALL_DELETE_TOPIC: u16 = 122;
    pub const CALL_ALTER_TOPIC: u16 = 123;
    pub const CALL_DELETE_RECORDS: u16 = 124;
    pub const CALL_INIT_PRODUCER: u16 = 125;
    pub const CALL_LIST_OFFSETS: u16 = 126;
    pub const CALL_LIST_SEGMENTS: u16 = 127;
    pub const CALL_MOVE_PARTITION: u16 = 128;
    pub const CALL_CLUSTER_STATUS: u16 = 129;
    pub const CALL_DRAIN_GATEWAY: u16 = 130;
    pub const CALL_DRAIN_BOOKIE: u16 = 131;
    pub const CALL_FORCE_CLOSE: u16 = 132;
    pub const CALL_LIST_GROUPS: u16 = 133;
    pub const CALL_DESCRIBE_GROUP: u16 = 134;
    pub const CALL_RESET_OFFSETS: u16 = 135;
    pub const CALL_SWEEP_BUCKET: u16 = 136;
    pub const CALL_LOCATE: u16 = 137;
    pub const CALL_CHECK: u16 = 138;
    pub const CALL_PLAN: u16 = 139;
    pub const CALL_GROUP_BEAT: u16 = 145;
    pub const CALL_COMMIT_OFFSETS: u16 = 146;
    pub const CALL_INIT_TRANSACTIONS: u16 = 147;
    pub const CALL_END_TRANSACTION: u16 = 148;
    pub const CALL_COMMIT_IN_TRANSACTION: u16 = 149;
    pub const CALL_COORDINATORS: u16 = 170;
    pub const CALL_DELETE_GROUP: u16 = 171;
    pub const CALL_VALIDATE_CREATE_TOPIC: u16 = 172;
    pub const CALL_VALIDATE_ALTER_TOPIC: u16 = 173;
    pub const CALL_CREATE_MIRROR: u16 = 174;
    pub const CALL_SET_MIRROR: u16 = 175;
    pub const CALL_LIST_MIRRORS: u16 = 176;
    pub const CALL_DESCRIBE_MIRROR: u16 = 177;
    pub const CALL_MIRROR_OFFSETS: u16 = 178;
    pub const CALL_PLAN_FORCE_CLOSE: u16 = 140;
    pub const CALL_FORGET_NODE: u16 = 141;
    pub const CALL_USAGE: u16 = 142;
    pub const CALL_ABOUT_NODE: u16 = 143;
    pub const CALL_BILL: u16 = 144;
    pub const CALL_ALTER_USER: u16 = 150;
    pub const CALL_LIST_USERS: u16 = 151;
    pub const CALL_CREATE_ACLS: u16 = 152;
    pub const CALL_LIST_ACLS: u16 = 153;
    pub const CALL_DELETE_ACLS: u16 = 154;
    pub const CALL_ALTER_QUOTA: u16 = 155;
    pub const CALL_LIST_QUOTAS: u16 = 156;
    pub const CALL_EVENTS: u16 = 157;
    pub const CALL_REPLACE_BOOKIE: u16 = 158;
    pub const CALL_LIST_VOTERS: u16 = 159;
    pub const CALL_ADD_VOTER: u16 = 160;
    pub const CALL_REMOVE_VOTER: u16 = 161;
    pub const CALL_FINALIZE: u16 = 162;
    pub const CALL_PURGE_RECORDS: u16 = 163;
    pub const CALL_UNDELETE_RECORDS: u16 = 164;
    pub const CALL_LIST_DELETIONS: u16 = 165;
    pub const CALL_ACKNOWLEDGE_DELETIONS: u16 = 166;
    pub const CALL_PLAN_DRAIN: u16 = 167;
    pub const CALL_RECOVERY_POINT: u16 = 169;
    pub const CALL_DECLARE_LOST: u16 = 180;
    pub const CALL_LIST_DELETED_TOPICS: u16 = 181;
    pub const CALL_UNDELETE_TOPIC: u16 = 182;
    pub const CALL_PURGE_TOPIC: u16 = 183;
    pub const CALL_RECLAIM_BUCKET: u16 = 184;
    pub const CALL_UNEXPLAINED_OBJECTS: u16 = 189;
}

/// To bookies, 200-299.
pub mod bookie {
    pub const ADD: u16 = 200;
    /// Bookie to gateway, unasked: the answers to ADDs (OK, GAP, FENCED, ...).
    pub const ADD_STATUS: u16 = 201;
    pub const FENCE: u16 = 202;
    pub const READ: u16 = 203;
    pub const STATUS: u16 = 204;
    /// From `esker recover`: identify the bookie, and optionally fence it.
    pub const SURVEY: u16 = 205;
    /// From `esker recover`: one page of the segments that the bookie stores.
    pub const INVENTORY: u16 = 206;
    /// From a follower: the newest entries of several segments, from memory.
    pub const TAIL: u16 = 207;
}

/// To metadata nodes, 300-399.
pub mod metadata {
    pub const PROPOSE: u16 = 300;
    pub const READ: u16 = 301;
    pub const WATCH: u16 = 302;
    /// Metadata to watcher, unasked.
    pub const WATCH_EVENT: u16 = 303;
    pub const RENEW_SESSION: u16 = 304;
    pub const ADMIN: u16 = 305;
    pub const RAFT_VOTE: u16 = 310;
    pub const RAFT_APPEND: u16 = 311;
    pub const RAFT_SNAPSHOT: u16 = 312;
}

/// Gateway to gateway and controller to gateway, 400-499.
pub mod gateway {
    /// Controller to owner: hand a partition over; the answer tells the measured pause.
    pub const MOVE: u16 = 400;
    /// Old owner to new owner: producer state at the digest of the closed segment.
    pub const STATE_TRANSFER: u16 = 401;
    pub const OPEN_BYTES: u16 = 402;
    /// To the owner of a partition or of a coordinator; see [`crate::transactions`].
    pub const TRANSACTION: u16 = 403;
    /// To the owner of the audit's topic.
    pub const NOTE: u16 = 404;
    /// Controller to gateway: how busy are you and your partitions? See [`crate::load`].
    pub const LOAD: u16 = 405;
    /// Gateway to gateway: what passes through you? See [`crate::usage`].
    pub const USAGE: u16 = 406;
    /// Gateway to gateway: what have topics consumed at yours? See [`crate::consumed`].
    pub const CONSUMED: u16 = 407;
    /// From the gateway that takes recovery points; see [`crate::points::CutRequest`].
    pub const CUT: u16 = 421;
    /// To that gateway; see [`crate::points::PointRequest`].
    pub const RECOVERY_POINT: u16 = 422;
    /// Group coordinator to leader; see [`crate::moves::NextRecordsRequest`].
    pub const NEXT_RECORDS: u16 = 408;
    /// To the leader of data partitions: start offsets, status, skip and redrive of a subscription.
    pub const QUEUE: u16 = 410;
    /// To the leader of a target partition: append dead letters or due timers.
    pub const FORWARD: u16 = 411;
    /// Follower to leader: add and remove partitions. The leader pushes [`MARKS`] on that connection.
    pub const FOLLOW: u16 = 430;
    pub const MARKS: u16 = 431;
    /// Follower to leader: the aborted transactions of an offset range.
    pub const ABORTED: u16 = 432;
    /// To a gateway of another zone: read a spool object, and stage its records there.
    pub const UNSPOOL: u16 = 433;
    /// First request on the link of one Kafka client connection: the client's identity.
    pub const RELAY_OPEN: u16 = 434;
    /// On that link: a Kafka request.
    pub const RELAY: u16 = 435;
    /// On that link: a produced batch.
    pub const APPEND: u16 = 436;
}
