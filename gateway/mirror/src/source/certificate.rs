//! Broker certificates that Java and OpenSSL accept, and the Web PKI does not.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

type Algorithms<'a> = &'a [&'static dyn SignatureVerificationAlgorithm];

pub struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        X509Certificate::from_der(der).ok().filter(|(rest, _)| rest.is_empty()).map(|(_, parsed)| Self(parsed))
    }

    pub fn is_version_1(&self) -> bool {
        self.0.version() == X509Version::V1 && self.0.extensions().is_empty()
    }

    pub fn is_unconstrained(&self) -> bool {
        matches!(self.0.name_constraints(), Ok(None))
    }

    pub fn public_key_info(&self) -> &[u8] {
        self.0.public_key().raw
    }

    pub fn check_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
            now if now < self.0.validity().not_before.timestamp() => Err(CertificateError::NotValidYet),
            now if now > self.0.validity().not_after.timestamp() => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }

    /// Whether a CA among `trusted` has signed this certificate directly, and may sign any name.
    pub fn is_issued_by(&self, trusted: &[CertificateDer<'_>], algorithms: Algorithms<'_>) -> bool {
        trusted.iter().filter_map(|der| Certificate::parse(der)).any(|ca| {
            let subject = ca.0.subject().as_raw();
            (ca.0.is_ca() || (ca.is_version_1() && subject == ca.0.issuer().as_raw()))
                && ca.is_unconstrained()
                && subject == self.0.issuer().as_raw()
                && ca.has_signed(self.0.tbs_certificate.as_ref(), &self.0.signature_value.data, algorithms)
        })
    }

    pub fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: Algorithms<'_>) -> bool {
        let kind = Any::from_der(self.public_key_info()).and_then(|(_, info)| Any::from_der(info.data));
        let Ok((_, kind)) = kind else { return false };
        let key = &self.0.public_key().subject_public_key.data;
        let mut fitting = algorithms.iter().filter(|algorithm| algorithm.public_key_alg_id().as_ref() == kind.data);
        fitting.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
    }

    /// As in RFC 2818, the common name counts only for a host name, and only without a DNS name in subjectAltName.
    pub fn has_common_name(&self, name: &ServerName<'_>) -> bool {
        let (ServerName::DnsName(host), Ok(alternatives)) = (name, self.0.subject_alternative_name()) else {
            return false;
        };
        let mut alternatives = alternatives.iter().flat_map(|found| &found.value.general_names);
        let common = self.0.subject().iter_common_name().last().and_then(|common| common.as_str().ok());
        let host: &str = host.as_ref();
        !alternatives.any(|name| matches!(name, GeneralName::DNSName(_)))
            && common.is_some_and(|common| match common.strip_prefix("*.") {
                Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
                None => host.eq_ignore_ascii_case(common),
            })
    }
}
