//! Certificates and private keys in PEM files.

use std::io;
use std::path::Path;

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::{invalid, read_lossy};

/// Reads a PEM file. It may be indented, or concatenated from files that have a BOM or lack a final newline.
///
/// # Errors
/// Those of [`read_lossy`], and `InvalidData` if the file is binary.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let text = read_lossy(path)?;
    if !text.contains("-----BEGIN") && text.contains(['\0', char::REPLACEMENT_CHARACTER]) {
        return Err(invalid("the file is binary (DER, PKCS#12 or JKS); convert it to PEM, for example with openssl"));
    }
    let text = text.replace('\u{feff}', "").replace("----------BEGIN", "-----\n-----BEGIN");
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

/// Reads the certificates of a PEM file, at least one.
///
/// # Errors
/// Those of [`read`], and `InvalidData` if the file is malformed or has no certificate.
pub fn certificates(path: impl AsRef<Path>) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    match found.map_err(malformed)? {
        found if found.is_empty() => Err(invalid("the file holds no certificate in PEM format")),
        found => Ok(found),
    }
}

/// Reads the first private key of a PEM file.
///
/// # Errors
/// Those of [`read`], and `InvalidData` if the file is malformed, has no key, or has an encrypted one.
pub fn private_key(path: impl AsRef<Path>) -> io::Result<PrivateKeyDer<'static>> {
    let text = read(path)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if text.contains("ENCRYPTED") => {
            invalid("the private key is encrypted; decrypt it with `openssl pkey -in FILE`")
        }
        Error::NoItemsFound => invalid("the file holds no private key in PEM format"),
        error => malformed(error),
    })
}

fn malformed(error: Error) -> io::Error {
    invalid(format!("the file is not valid PEM: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::saved_forms;

    /// PEM does not look at the content, which here is the bytes 1, 2, 3.
    fn section(label: &str) -> String {
        format!("-----BEGIN {label}-----\nAQID\n-----END {label}-----\n")
    }

    fn file(bytes: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("created");
        std::fs::write(&file, bytes).expect("written");
        file
    }

    #[test]
    fn bundles_and_keys_are_read_in_every_saved_form() {
        let (one, key) = (section("CERTIFICATE"), section("PRIVATE KEY"));
        let indented = one.replace('\n', " \n  ");
        for text in
            [format!("{one}{one}{key}"), format!("{}{one}{key}", one.trim()), format!("{one}\u{feff}{indented}{key}\n")]
        {
            for form in saved_forms(&text) {
                let file = file(&form);
                assert_eq!(certificates(&file).expect("read"), vec![CertificateDer::from(vec![1, 2, 3]); 2], "{text}");
                assert_eq!(private_key(&file).expect("read").secret_der(), [1, 2, 3]);
            }
        }
        let latin1_comment = [b"friendlyName: Zo\xeb\n", one.as_bytes()].concat();
        assert_eq!(certificates(file(&latin1_comment)).expect("read").len(), 1);
    }

    #[test]
    fn an_error_names_the_cause() {
        let error = |result: io::Result<()>| result.expect_err("rejected").to_string();
        assert!(error(certificates(file(b"\x30\x82\x01\x00")).map(drop)).contains("DER"));
        assert!(error(certificates(file(section("PRIVATE KEY").as_bytes())).map(drop)).contains("no certificate"));
        assert!(error(private_key(file(section("CERTIFICATE").as_bytes())).map(drop)).contains("no private key"));
        assert!(error(private_key(file(section("ENCRYPTED PRIVATE KEY").as_bytes())).map(drop)).contains("encrypted"));
    }
}
