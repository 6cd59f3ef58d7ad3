//! Work that unpacks records. How much comes out of a batch nobody knows before, so that it is none for the threads that serve
//! everybody.

use std::sync::Arc;

use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use tokio::sync::Semaphore;

/// So many batches at once as the gateway may (`append.recompressions`).
pub struct Unpacking {
    turns: Arc<Semaphore>,
}

impl Unpacking {
    pub fn new(at_once: u32) -> Self {
        Self { turns: Arc::new(Semaphore::new(at_once as usize)) }
    }

    /// Waits for its turn, and for what comes of it.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, ErrorInfo> {
        let stopping = || ErrorInfo::new(ErrorCode::ShuttingDown, "the gateway is stopping");
        let turn = self.turns.clone().acquire_owned().await.map_err(|_| stopping())?;
        let work = tokio::task::spawn_blocking(move || {
            // Held to the end, also if the client does not wait for it.
            let _turn = turn;
            work()
        });
        work.await.map_err(|_| stopping())
    }
}
