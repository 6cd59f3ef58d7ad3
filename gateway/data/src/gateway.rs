//! The parts of a running gateway. Modules below this one take the part that they need.

use std::sync::Arc;

use crate::admission::Admission;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::read::ReadPath;
use crate::security::Security;
use crate::storage::Storage;
use crate::telemetry::Telemetry;
use crate::write::WritePath;

pub struct Gateway {
    pub config: Arc<Config>,
    pub clock: Clock,
    pub telemetry: Telemetry,
    pub storage: Arc<Storage>,
    pub admission: Arc<Admission>,
    pub write: WritePath,
    pub cluster: Arc<Cluster>,
    pub security: Arc<Security>,
    pub read: Arc<ReadPath>,
}
