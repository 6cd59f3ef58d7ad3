//! Principals of client certificates.

mod former;
mod names;
mod pattern;
mod rule;
mod subject;
#[cfg(test)]
mod tests;

pub use names::Names;

/// Explains a failed TLS handshake if the client's certificate caused it. Takes the error's text, which is all that QUIC provides.
pub fn rejection(error: &str) -> Option<String> {
    Some(if error.contains("UnsupportedCertVersion") {
        "the client certificate is X.509 version 1: reissue it as version 3 by adding an extension, such as \
         extendedKeyUsage=clientAuth"
            .to_owned()
    } else if error.contains("peer sent no certificates") {
        "the client sent no certificate: it has none from a CA in client-ca, or its key is not RSA, P-256, P-384 or Ed25519"
            .to_owned()
    } else {
        format!("invalid client certificate{}", error.split_once("invalid peer certificate")?.1)
    })
}
