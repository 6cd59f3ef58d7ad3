use std::sync::atomic::{AtomicU8, Ordering};

use esker_types::ErrorCode;

/// Whether a host serves.
#[derive(Debug, Default)]
pub struct Readiness(AtomicU8);

impl Readiness {
    const LOADING: u8 = 0;
    const SERVING: u8 = 1;
    const BROKEN: u8 = 2;

    pub fn loading(&self) {
        self.0.store(Self::LOADING, Ordering::Release);
    }

    pub fn serving(&self) {
        self.0.store(Self::SERVING, Ordering::Release);
    }

    /// The log can't be read by this build.
    pub fn broken(&self) {
        self.0.store(Self::BROKEN, Ordering::Release);
    }

    /// Why it does not serve.
    pub fn refusal(&self) -> Option<ErrorCode> {
        match self.0.load(Ordering::Acquire) {
            Self::SERVING => None,
            Self::LOADING => Some(ErrorCode::CoordinatorLoading),
            _ => Some(ErrorCode::CoordinatorUnavailable),
        }
    }
}
