//! TLS towards the source.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::config::{Pem, Tls};

/// Reads the files that `tls` names.
pub fn client_config(tls: &Tls) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let trusted = match &tls.ca {
        Some(ca) => certificates(ca)?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let chain = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
    let chain = chain.map_err(|_| "found no usable CA certificate: set `ca` to the source's CA, as PEM".to_owned())?;
    let verifier = Verifier { chain, verify_hostname: tls.verify_hostname };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| format!("TLS is not available: {error}"))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(Arc::new(match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder
            .with_client_auth_cert(certificates(chain)?, private_key(key)?)
            .map_err(|error| format!("cannot use the client certificate with its private key: {error}"))?,
    }))
}

fn certificates(pem: &Pem) -> Result<Vec<CertificateDer<'static>>, String> {
    match pem {
        Pem::File(path) => {
            esker_text::pem::certificates(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        }
        Pem::Text(text) => {
            let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(unfold(&text.0).as_bytes()).collect();
            found.ok().filter(|found| !found.is_empty()).ok_or_else(|| "an inline certificate is not PEM".to_owned())
        }
    }
}

fn private_key(pem: &Pem) -> Result<PrivateKeyDer<'static>, String> {
    match pem {
        Pem::File(path) => {
            esker_text::pem::private_key(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        }
        Pem::Text(text) => PrivateKeyDer::from_pem_slice(unfold(&text.0).as_bytes()).map_err(|_| {
            "the inline private key is encrypted or not PEM: decrypt it with `openssl pkey`, then set `cert` and `key`"
                .to_owned()
        }),
    }
}

/// Restores the line breaks of PEM text, which a properties file removes.
fn unfold(text: &str) -> String {
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().flat_map(|word| [word, "\n"]).collect(),
    };
    text.split("-----").map(line).collect()
}

/// Always verifies the chain. The host name is optional, as with `ssl.endpoint.identification.algorithm`.
#[derive(Debug)]
struct Verifier {
    chain: Arc<WebPkiServerVerifier>,
    verify_hostname: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // The name is checked last, so these two errors imply a valid chain.
        match self.chain.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.verify_hostname => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Secret;

    #[test]
    fn inline_pem_needs_no_line_breaks() {
        let one = "-----BEGIN CERTIFICATE----- AQID BAUG -----END CERTIFICATE-----";
        for text in [format!("{one} {one}"), format!("{one}{one}").replace("- AQID ", "-AQID")] {
            let found = certificates(&Pem::Text(Secret(text))).expect("PEM");
            assert_eq!(found, vec![CertificateDer::from(vec![1, 2, 3, 4, 5, 6]); 2]);
        }
    }
}
