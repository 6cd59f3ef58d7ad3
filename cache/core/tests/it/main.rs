#![allow(clippy::unwrap_used)]

mod clean;
mod create;
mod evict;
mod hostile;
mod index;
mod lives;
mod manifest;
mod object;
mod recover;
mod samples;
mod shared;
mod steps;
