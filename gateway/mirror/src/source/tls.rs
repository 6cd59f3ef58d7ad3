//! TLS towards the source.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use super::certificate::Certificate;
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
    let listed = if tls.ca.is_some() { trusted } else { Vec::new() };
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { chain, listed, algorithms, verify_hostname: tls.verify_hostname };
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| format!("TLS is not available: {error}"))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(Arc::new(match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let (chain, key) = (certificates(chain)?, private_key(key)?);
            let identity = match chain.first().is_some_and(|leaf| version_1(leaf).is_some()) {
                true => provider.key_provider.load_private_key(key).map(|key| CertifiedKey::new(chain, key)),
                false => CertifiedKey::from_der(chain, key, &provider),
            };
            let identity =
                identity.map_err(|error| format!("cannot use the client certificate with its private key: {error}"))?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    }))
}

/// The error of a handshake, and what to do.
pub fn explain(error: &std::io::Error) -> String {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let advice = match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(error) if is_about_name(error) => {
            "use a host name that the certificate has, or set verify-hostname = false"
        }
        Some(rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
        )) => "renew the broker's certificate, or check the clock",
        Some(rustls::Error::InvalidCertificate(_)) => {
            "check `ca`: it must list the CA that signed the broker's certificate, or that certificate itself"
        }
        _ => "check that the listener uses TLS 1.2 or 1.3, and whether it requires `cert` and `key`",
    };
    format!("{error}; {advice}")
}

fn is_about_name(error: &rustls::Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(error, rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
}

fn version_1(der: &[u8]) -> Option<Certificate<'_>> {
    Certificate::parse(der).filter(Certificate::is_version_1)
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
    /// The certificates in `ca`. With the system's CAs, only the rules of the Web PKI apply.
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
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
        let chained = self.chain.verify_server_cert(leaf, intermediates, name, ocsp, now);
        let (Err(error), Some(parsed)) = (&chained, Certificate::parse(leaf)) else { return chained };
        // The name is checked last, so that error implies a valid chain.
        if !is_about_name(error) {
            let is_listed = self.listed.iter().any(|listed| listed.as_ref() == leaf.as_ref());
            match (is_listed, parsed.is_version_1()) {
                (false, false) => return chained,
                (false, true) if !parsed.is_issued_by(&self.listed, self.algorithms.all) => {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                _ => parsed.check_validity(now)?,
            }
        }
        // Name constraints do not cover the common name.
        let is_unconstrained = |ders: &[CertificateDer<'_>]| {
            ders.iter().all(|der| Certificate::parse(der).is_some_and(|ca| ca.is_unconstrained()))
        };
        let is_private = !self.listed.is_empty() && is_unconstrained(&self.listed) && is_unconstrained(intermediates);
        if self.verify_hostname && !(is_private && parsed.has_common_name(name)) {
            let leaf = ParsedCertificate::try_from(leaf).map_err(|_| CertificateError::NotValidForName)?;
            verify_server_name(&leaf, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let Some(old) = version_1(certificate) else {
            return self.chain.verify_tls12_signature(message, certificate, signed);
        };
        let mut offered = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        match offered.any(|(_, algorithms)| old.has_signed(message, signed.signature(), algorithms)) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let Some(old) = version_1(certificate) else {
            return self.chain.verify_tls13_signature(message, certificate, signed);
        };
        verify_tls13_signature_with_raw_key(message, &old.public_key_info().into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey};
    use x509_parser::asn1_rs::{Any, FromDer};

    use super::*;
    use crate::config::Secret;

    fn params(common_name: &str, names: &[&str], is_ca: bool) -> CertificateParams {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("valid");
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params
    }

    /// Removes the version from a certificate without extensions, and signs it again.
    fn as_version_1(der: &[u8], issuer: &KeyPair) -> Vec<u8> {
        let element = |tag: u8, body: &[u8]| match (body.len() as u16).to_be_bytes() {
            [0, low @ ..128] => [&[tag, low], body].concat(),
            [0, low] => [&[tag, 0x81, low], body].concat(),
            [high, low] => [&[tag, 0x82, high, low], body].concat(),
        };
        let (rest, signed) = Any::from_der(Any::from_der(der).expect("DER").1.data).expect("DER");
        let (signed, algorithm) = (element(0x30, &signed.data[5..]), Any::from_der(rest).expect("DER").1);
        let signature = [vec![0], issuer.sign(&signed).expect("signed")].concat();
        element(0x30, &[signed, element(0x30, algorithm.data), element(3, &signature)].concat())
    }

    /// Connects to `broker.test` with both versions of TLS. An empty `error` expects success.
    async fn expect_handshake(ca: &rcgen::Certificate, leaf: &[u8], key: &KeyPair, error: &str) {
        for version in rustls::ALL_VERSIONS {
            let provider = Arc::new(rustls::crypto::ring::default_provider());
            let key = provider.key_provider.load_private_key(PrivateKeyDer::Pkcs8(key.serialize_der().into()));
            let identity = SingleCertAndKey::from(CertifiedKey::new(vec![leaf.to_vec().into()], key.expect("a key")));
            let server = rustls::ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
            let server = server.expect("supported").with_no_client_auth().with_cert_resolver(Arc::new(identity));
            let tls = Tls { ca: Some(Pem::Text(Secret(ca.pem()))), identity: None, verify_hostname: true };
            let client = tokio_rustls::TlsConnector::from(client_config(&tls).expect("valid"));
            let (near, far) = tokio::io::duplex(1 << 16);
            let accepting = tokio_rustls::TlsAcceptor::from(Arc::new(server)).accept(far);
            let (outcome, _) = tokio::join!(client.connect("broker.test".try_into().expect("a name"), near), accepting);
            let found = outcome.err().map(|error| explain(&error)).unwrap_or_default();
            assert!(found.contains(error) && found.is_empty() == error.is_empty(), "{found:?} instead of {error:?}");
        }
    }

    #[tokio::test]
    async fn certificates_are_accepted_as_by_java() {
        let [ca_key, key, other_key] = [(); 3].map(|()| KeyPair::generate().expect("generated"));
        let ca = params("ca", &[], true).self_signed(&ca_key).expect("signed");
        let issuer = Issuer::new(params("ca", &[], true), &ca_key);
        let issue = |params: CertificateParams| params.signed_by(&key, &issuer).expect("signed").der().to_vec();
        let mut expired = params("broker.test", &[], false);
        expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
        let (named, misnamed) = (params("*.test", &[], false), params("other.test", &[], false));
        for (params, error) in [(named.clone(), ""), (misnamed, "verify-hostname"), (expired, "renew")] {
            let leaf = issue(params);
            expect_handshake(&ca, &leaf, &key, error).await;
            expect_handshake(&ca, &as_version_1(&leaf, &ca_key), &key, error).await;
        }
        let leaf = issue(named);
        expect_handshake(&ca, &as_version_1(&leaf, &other_key), &key, "UnknownIssuer").await;
        expect_handshake(&ca, &as_version_1(&leaf, &ca_key), &other_key, "BadSignature").await;
        expect_handshake(&ca, &issue(params("broker.test", &["other.test"], false)), &key, "verify-hostname").await;
        let no_ca = params("ca", &[], false).self_signed(&ca_key).expect("signed");
        expect_handshake(&no_ca, &as_version_1(&leaf, &ca_key), &key, "UnknownIssuer").await;

        let own = params("own", &["broker.test"], true).self_signed(&key).expect("signed");
        expect_handshake(&own, own.der(), &key, "").await;
        expect_handshake(&ca, own.der(), &key, "check `ca`").await;
        expect_handshake(&ca, ca.der(), &ca_key, "verify-hostname").await;
    }

    #[test]
    fn inline_pem_needs_no_line_breaks() {
        let one = "-----BEGIN CERTIFICATE----- AQID BAUG -----END CERTIFICATE-----";
        for text in [format!("{one} {one}"), format!("{one}{one}").replace("- AQID ", "-AQID")] {
            let found = certificates(&Pem::Text(Secret(text))).expect("PEM");
            assert_eq!(found, vec![CertificateDer::from(vec![1, 2, 3, 4, 5, 6]); 2]);
        }
    }
}
