//! `println!` and its like for the whole program. The standard ones panic when whoever reads them has gone (`esker
//! topic list | head`); with these the work goes on in silence, and the exit status tells how it went.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write};

#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::print::fact(format_args!($($text)*)) };
}

#[macro_export]
macro_rules! println {
    ($($text:tt)*) => { $crate::print::fact(format_args!("{}\n", format_args!($($text)*))) };
}

#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::print::tell(format_args!("{}\n", format_args!($($text)*))) };
}

/// To stdout. Facts that can't be written for another reason than that nobody wants them end the program: a list with a
/// gap must not pass for a whole one.
pub fn fact(text: Arguments<'_>) {
    match std::io::stdout().lock().write_fmt(text) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            tell(format_args!("esker: can't write to stdout: {error}\n"));
            std::process::exit(1);
        }
        _ => {}
    }
}

/// To stderr, for people.
pub fn tell(text: Arguments<'_>) {
    let _ = std::io::stderr().lock().write_fmt(text);
}

/// If stdout is a pipe, lets it hold 1 MiB. With the default of 64 KiB, bulk output mostly waits for its reader to be scheduled.
#[allow(unsafe_code)]
pub fn enlarge_pipe() {
    // SAFETY: takes an integer. It fails without effect on other files, and above the user's limit.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::fcntl(libc::STDOUT_FILENO, libc::F_SETPIPE_SZ, 1 << 20);
    }
}
