//! Who may do what: the rules, and the decision that follows from them. It is that of Kafka's own authorizer; `bench/kafka/rights.sh`
//! compares the two.

mod acl;
mod decision;
mod filter;
mod isolation;
mod quota;
mod rules;

pub use acl::{ANY_NAME, Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind};
pub use decision::USER;
pub use filter::{AclFilter, PatternFilter};
pub use quota::Quota;
pub use rules::{AUDIT_TOPIC, Caller, Rules};
