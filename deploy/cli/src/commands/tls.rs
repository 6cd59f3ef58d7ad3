//! `esker tls`: a certificate authority for a cluster's nodes and gateways.

use std::path::{Path, PathBuf};

use anyhow::Result;
use esker_runtime::node::TlsPaths;

use crate::args::Tls;
use crate::tls::Authority;

/// Under this name an admin is certified who did not choose one.
const ADMIN: &str = "admin";

pub fn run(command: Tls) -> Result<()> {
    match command {
        Tls::Init { dir, cluster } => {
            let authority = Authority::create(&dir, &cluster)?;
            eprintln!("created {}; clients trust it with --ca", authority.certificate_path().display());
        }
        Tls::Issue { dir, role, name, hosts, into } => {
            let issued = Authority::open(&dir)?.issue(&role, &name, &hosts, into.as_deref().unwrap_or(&dir))?;
            eprintln!("wrote {} and {}", issued.certificate.display(), issued.key.display());
        }
    }
    Ok(())
}

/// Whether there is an admin's certificate in `folder`, or an authority that can issue one.
pub fn admin_is_there(folder: &Path) -> bool {
    folder.join("ca.pem").is_file() && (admin_key(folder).is_file() || folder.join("ca.key").is_file())
}

/// The admin's certificate in `folder`, issued now if there is none.
pub fn admin(folder: &Path) -> Result<TlsPaths> {
    if !admin_key(folder).is_file() {
        let issued = Authority::open(folder)?.issue("admin", ADMIN, &["localhost".to_owned()], folder)?;
        eprintln!("wrote the admin certificate {}", issued.certificate.display());
    }
    let certificate = folder.join(format!("{ADMIN}.pem"));
    Ok(TlsPaths { ca: folder.join("ca.pem"), cert: certificate, key: admin_key(folder) })
}

fn admin_key(folder: &Path) -> PathBuf {
    folder.join(format!("{ADMIN}.key"))
}
