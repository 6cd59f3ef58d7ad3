//! The only part that touches the file system: aligned buffers, files written around the page cache, directories
//! with fsync at every step, and the hooks by which tests make a disk fail.

mod aligned;
mod buffers;
mod demand;
pub mod dir;
mod fault;
mod file;
mod files;
mod hooks;
mod newest;
mod recent;
mod rereads;
mod space;

pub use aligned::{AlignedBuf, PAGE};
pub use fault::Fault;
pub use file::{DiskFile, OpenMode};
pub use files::{JournalFiles, Listing};
pub use hooks::{DiskHooks, RealDisk};
pub use space::{NoSpace, Space, SpaceConfig};
