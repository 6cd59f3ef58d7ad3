//! The release and commit of this binary. `main` supplies them, so that a new commit rebuilds only the last crate.

use std::sync::OnceLock;

#[derive(Clone, Copy, Debug, Default)]
pub struct Build {
    /// `0.2.0 (74bac6882 2026-12-24, x86_64-unknown-linux-gnu)`
    pub title: &'static str,
    pub version: &'static str,
    /// Empty if the binary was not built from a checkout.
    pub commit: &'static str,
}

static BUILD: OnceLock<Build> = OnceLock::new();

pub fn set(build: Build) {
    BUILD.get_or_init(|| build);
}

pub fn get() -> Build {
    BUILD.get().copied().unwrap_or_default()
}
