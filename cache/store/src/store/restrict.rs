//! Limits on what a store handle writes and lists.

use std::sync::atomic::Ordering;

use esker_cache_core::backup::BackupName;
use esker_cache_core::groups::CopyName;
use esker_cache_core::point::PointName;
use object_store::path::Path;

use super::Store;
use super::error::{Error, Kind};

impl Store {
    /// From now on this store and all its clones reject every write and delete without sending it (R58). This cannot be undone.
    pub fn forbid_writes(&self) {
        self.inner.read_only.store(true, Ordering::SeqCst);
    }

    pub fn is_read_only(&self) -> bool {
        self.inner.read_only.load(Ordering::SeqCst)
    }

    /// A handle whose listings leave out the objects, metadata backups and offset backups of these incarnations.
    pub fn without_incarnations(&self, hidden: Vec<u8>) -> Self {
        Self { inner: self.inner.clone(), hidden: hidden.into() }
    }

    /// Every operation that changes the store gets its path here.
    pub(super) fn path_to_change(&self, operation: &'static str, key: &str) -> Result<Path, Error> {
        self.check_writable(operation, key)?;
        self.path(key)
    }

    pub(super) fn check_writable(&self, operation: &'static str, subject: &str) -> Result<(), Error> {
        match self.is_read_only() {
            true => Err(Error::new(Kind::Invalid, operation, subject, "the cluster was restored with --read-only")),
            false => Ok(()),
        }
    }

    /// `name`: a key or a folder.
    pub(super) fn hides(&self, name: &str) -> bool {
        let incarnation = || {
            let of_object = name.split('/').next()?.parse::<u8>().ok();
            let of_backup = || name.parse::<BackupName>().ok().map(|name| name.incarnation);
            let of_point = || name.parse::<PointName>().ok().map(|name| name.incarnation);
            of_object
                .or_else(of_backup)
                .or_else(of_point)
                .or_else(|| name.parse::<CopyName>().ok().map(|name| name.incarnation))
        };
        !self.hidden.is_empty() && incarnation().is_some_and(|incarnation| self.hidden.contains(&incarnation))
    }
}
