//! Users, passwords, ACLs and quotas. Resource types and operations have Kafka's numbers.

/// `LOGIN`: the next token of a SASL exchange. The first one names the mechanism.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Login {
    /// One of those in the gateway's Hello.
    #[prost(string, tag = "1")]
    pub mechanism: String,
    #[prost(bytes = "vec", tag = "2")]
    pub token: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LoginAnswer {
    #[prost(bytes = "vec", tag = "1")]
    pub token: Vec<u8>,
    /// Authentication has succeeded.
    #[prost(bool, tag = "2")]
    pub done: bool,
    /// The client must reauthenticate within this time, on the same stream. 0: never.
    #[prost(uint64, tag = "3")]
    pub lifetime_ms: u64,
}

/// `CALL_ALTER_USER`: creates or changes a user. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AlterUser {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bool, optional, tag = "2")]
    pub admin: Option<bool>,
    #[prost(bool, optional, tag = "3")]
    pub disabled: Option<bool>,
    /// Replace the user's credentials.
    #[prost(message, repeated, tag = "4")]
    pub credentials: Vec<UserCredential>,
    /// Closes the user's connections.
    #[prost(bool, tag = "5")]
    pub log_out: bool,
    #[prost(bool, tag = "6")]
    pub delete: bool,
    /// Empty: no tenant.
    #[prost(string, optional, tag = "7")]
    pub tenant: Option<String>,
    /// Replaces the user's groups.
    #[prost(message, optional, tag = "8")]
    pub groups: Option<GroupNames>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupNames {
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// A SCRAM verifier.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UserCredential {
    /// 1 = SCRAM-SHA-256, 2 = SCRAM-SHA-512.
    #[prost(uint32, tag = "1")]
    pub mechanism: u32,
    #[prost(uint32, tag = "2")]
    pub iterations: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub server_key: Vec<u8>,
}

/// `CALL_LIST_USERS`, in pages.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListUsers {
    /// Only users after this name.
    #[prost(string, tag = "1")]
    pub after: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedUsers {
    #[prost(message, repeated, tag = "1")]
    pub users: Vec<UserInfo>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UserInfo {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bool, tag = "2")]
    pub admin: bool,
    #[prost(bool, tag = "3")]
    pub disabled: bool,
    /// The SASL mechanisms for which the user has a credential.
    #[prost(string, repeated, tag = "4")]
    pub mechanisms: Vec<String>,
    #[prost(string, tag = "5")]
    pub tenant: String,
    #[prost(string, repeated, tag = "6")]
    pub groups: Vec<String>,
}

/// An ACL.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AclInfo {
    #[prost(uint32, tag = "1")]
    pub resource: u32,
    #[prost(uint32, tag = "2")]
    pub pattern: u32,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, tag = "4")]
    pub principal: String,
    #[prost(string, tag = "5")]
    pub host: String,
    #[prost(uint32, tag = "6")]
    pub operation: u32,
    #[prost(uint32, tag = "7")]
    pub permission: u32,
}

/// `CALL_CREATE_ACLS`: creates ACLs in order, and stops at the first that is rejected. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateAcls {
    #[prost(message, repeated, tag = "1")]
    pub acls: Vec<AclInfo>,
}

/// `CALL_LIST_ACLS`, in pages, and `CALL_DELETE_ACLS`: the ACLs that match every field that is set. The response is
/// `ListedAcls`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FilterAcls {
    #[prost(uint32, optional, tag = "1")]
    pub resource: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub pattern: Option<u32>,
    #[prost(string, optional, tag = "3")]
    pub name: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub principal: Option<String>,
    #[prost(uint32, optional, tag = "5")]
    pub operation: Option<u32>,
    /// When listing: the number of ACLs to skip.
    #[prost(uint32, tag = "6")]
    pub skip: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedAcls {
    #[prost(message, repeated, tag = "1")]
    pub acls: Vec<AclInfo>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// Rate limits, per gateway. A name that is not set matches every client. An empty name is the default, for those
/// without a quota of their own.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaInfo {
    #[prost(string, optional, tag = "1")]
    pub user: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub client: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub address: Option<String>,
    /// All users of it together.
    #[prost(string, optional, tag = "4")]
    pub tenant: Option<String>,
    #[prost(message, repeated, tag = "5")]
    pub rates: Vec<QuotaRate>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaRate {
    /// As Kafka names it: `producer_byte_rate` and the like.
    #[prost(string, tag = "1")]
    pub key: String,
    /// None removes the limit.
    #[prost(double, optional, tag = "2")]
    pub rate: Option<f64>,
}

/// `CALL_ALTER_QUOTA`. The response is `Done`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AlterQuota {
    #[prost(message, optional, tag = "1")]
    pub quota: Option<QuotaInfo>,
}

/// `CALL_LIST_QUOTAS`, in pages.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListQuotas {
    /// The number of quotas to skip.
    #[prost(uint32, tag = "1")]
    pub skip: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ListedQuotas {
    #[prost(message, repeated, tag = "1")]
    pub quotas: Vec<QuotaInfo>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}
