//! What was built, and from which commit. Of the binary alone, so that the library need not be built anew with each commit.

/// `0.1.0 (74bac6882 2026-12-24, x86_64-unknown-linux-gnu)`
pub const TITLE: &str = env!("ESKER_TITLE");
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Empty: it was not built from a checkout, or not for others.
pub const COMMIT: &str = env!("ESKER_COMMIT");
