//! Sets `ESKER_TITLE`, and `ESKER_COMMIT`, which is empty outside a checkout.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let (version, commit) = (env!("CARGO_PKG_VERSION"), commit());
    let target = std::env::var("TARGET").unwrap_or_default();
    let title = commit.as_ref().map(|(commit, date)| format!("{version} ({commit} {date}, {target})"));
    println!("cargo::rustc-env=ESKER_TITLE={}", title.as_deref().unwrap_or(version));
    println!("cargo::rustc-env=ESKER_COMMIT={}", commit.unwrap_or_default().0);
}

fn commit() -> Option<(String, String)> {
    // Sources that were unpacked within somebody else's checkout are not of that.
    let (top, ours) = (git(&["rev-parse", "--show-toplevel"])?, concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    if Path::new(&top).canonicalize().ok()? != Path::new(ours).canonicalize().ok()? {
        return None;
    }
    // The log of HEAD grows with each commit; the file itself mostly names a branch.
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--path-format=absolute", "--git-path", file])?;
        // One that is not there would have this run each time.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let told = git(&["log", "-1", "--abbrev=9", "--date=format:%Y-%m-%d", "--format=%h %cd"])?;
    let (commit, date) = told.split_once(' ')?;
    Some((commit.to_owned(), date.to_owned()))
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).current_dir(env!("CARGO_MANIFEST_DIR")).output().ok()?;
    let told = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| told.trim().to_owned())
}
