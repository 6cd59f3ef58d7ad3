//! What the system lets this process use: as much as it may have.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

/// As many connections as the Kafka door takes by default.
const FILES_WANTED: u64 = 16_384;

/// Raises the number of files that may be open (shells and systemd begin with 1,024, for the sake of programs that use
/// `select`), and makes the limit of a file's size an error instead of the end. For every server, inside its runtime.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    // A system that lies about its hard limit keeps the soft one.
    let raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    let files = if raised.is_ok() { limit.maximum } else { limit.current };
    if let Some(files) = files.filter(|files| *files < FILES_WANTED) {
        tracing::warn!(
            files,
            "the limit on open files is low, and each connection needs one: raise the hard limit (LimitNOFILE in \
             systemd, or ulimit -n)"
        );
    }
    if let Err(error) = size_is_an_error() {
        tracing::debug!(%error, "a limit of file sizes would end this process");
    }
}

/// The handler stays when the stream of signals is dropped; the write that went too far then gives an error.
fn size_is_an_error() -> io::Result<()> {
    signal(SignalKind::from_raw(libc::SIGXFSZ)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_soft_limit_becomes_the_hard_one() {
        let hard = getrlimit(Resource::Nofile).maximum;
        raise();
        assert_eq!(getrlimit(Resource::Nofile), Rlimit { current: hard, maximum: hard });
    }
}
