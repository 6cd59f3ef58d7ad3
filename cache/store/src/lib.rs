//! Object stores behind one handle with deadlines, retries and bounds; and what is done with a bucket without any cache: claiming
//! it, keeping backups of the metadata there, looking into single objects, and rebuilding a lost cluster.
//!
//! The only crate that knows `object_store`. What the bytes mean is the business of `esker-cache-core`.

mod backup;
mod claim;
mod config;
mod directory;
mod inspect;
mod liveness;
mod points;
pub mod recover;
mod sealed;
mod store;
pub mod testing;

pub use config::StoreConfig;
pub use inspect::Inspect;
pub use sealed::CredentialsKey;
pub use store::{
    AwsCredentials, Billed, Check, Class, Error, Kind, Listed, Location, Requests, S3, Store, StoreMetrics, Upload,
    check_key,
};
