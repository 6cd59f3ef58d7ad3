//! The commands that talk to a cluster, one file per word.

mod acl;
mod bill;
mod bucket;
mod check;
pub mod connect;
mod debug;
mod declare_lost;
mod drain;
mod events;
mod force_close;
mod group;
pub mod health;
pub mod help;
mod memory;
mod mirror;
mod nodes;
mod partition;
mod plan;
pub mod profile;
pub mod quorum;
mod quota;
mod recovery_point;
mod releases;
mod segment;
mod subscription;
pub mod table;
pub mod tls;
mod top;
mod topic;
mod user;
mod verify;
mod voters;
mod zones;

use anyhow::Result;
use futures_util::future::LocalBoxFuture;

use crate::args;

pub type Work = LocalBoxFuture<'static, Result<()>>;

/// Boxes each command's future, so that it is compiled in this crate and not in the binary, which is built last.
macro_rules! commands {
    ($($name:ident($args:ident) = $run:path;)*) => {
        $(pub fn $name(args: args::$args) -> Work {
            Box::pin($run(args))
        })*
    };
}

commands! {
    acl(Acl) = acl::run;
    bookie(BookieAdmin) = nodes::bookie;
    bucket(Bucket) = bucket::run;
    cluster(Cluster) = quorum::cluster;
    debug(Debug) = debug::run;
    gateway(GatewayAdmin) = nodes::gateway;
    group(Group) = group::run;
    metadata(MetadataAdmin) = voters::run;
    mirror(Mirror) = mirror::run;
    node(NodeAdmin) = nodes::forget;
    partition(Partition) = partition::run;
    quota(Quotas) = quota::run;
    segment(Segment) = segment::run;
    subscription(Subscription) = subscription::run;
    top(Top) = top::run;
    topic(Topic) = topic::run;
    user(User) = user::run;
}
