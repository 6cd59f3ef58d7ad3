//! Random bytes from the kernel, for ids that must never come twice.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};

/// Takes no file descriptor: a process that has none left still begins its next journal file.
///
/// # Errors
/// When the system has no randomness to give; nothing that needs an id may go on then.
pub(crate) fn bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut out = [0; N];
    SystemRandom::new()
        .fill(&mut out)
        .map_err(|_| io::Error::other("the operating system's random number generator failed"))?;
    Ok(out)
}
