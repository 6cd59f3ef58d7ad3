//! A private certificate authority for one cluster, and the certificates it issues. Everything is made at run time;
//! keys are readable by their owner alone.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};
use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use time::{Duration, OffsetDateTime};

const CA_YEARS: i64 = 10;
const LEAF_YEARS: i64 = 2;
/// Modes of files: for their owner alone, and for everybody to read.
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// Files of an authority in a folder.
pub struct Authority {
    folder: PathBuf,
}

/// A certificate that ends within this time is as good as over: nobody looks at it again before the next restart.
const SPARE_SECONDS: u64 = 90 * 86_400;

/// Paths of an issued certificate and its key, PEM.
pub struct Issued {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Authority {
    pub fn certificate_path(&self) -> PathBuf {
        self.folder.join("ca.pem")
    }

    fn key_path(&self) -> PathBuf {
        self.folder.join("ca.key")
    }

    /// Makes a new authority. Refuses to replace one: every certificate it issued would stop working.
    pub fn create(folder: &Path, cluster: &str) -> Result<Self> {
        let authority = Self { folder: folder.to_owned() };
        if authority.key_path().exists() {
            bail!("{} exists already; remove it first to replace the CA", authority.key_path().display());
        }
        fs::create_dir_all(folder).with_context(|| format!("can't create {}", folder.display()))?;
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        // During a rotation clients trust two CAs of one cluster, and OpenSSL looks a CA up by its subject.
        let digest = ring::digest::digest(&ring::digest::SHA256, key.public_key_raw());
        let suffix = digest.as_ref().iter().take(4).fold(0u32, |number, byte| (number << 8) | u32::from(*byte));
        params.distinguished_name.push(DnType::CommonName, format!("Esker cluster {cluster} CA {suffix:08x}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        validity(&mut params, CA_YEARS);
        let certificate = params.self_signed(&key)?;
        write(&authority.key_path(), &key.serialize_pem(), PRIVATE)?;
        write(&authority.certificate_path(), &certificate.pem(), PUBLIC)?;
        write(&folder.join("cluster"), cluster, PUBLIC)?;
        Ok(authority)
    }

    pub fn open(folder: &Path) -> Result<Self> {
        let authority = Self { folder: folder.to_owned() };
        for path in [authority.key_path(), authority.certificate_path()] {
            if !path.exists() {
                bail!("{} is missing; create a CA with `esker tls init --dir {}`", path.display(), folder.display());
            }
        }
        Ok(authority)
    }

    /// The word for the cluster in the names that this authority signs.
    pub fn cluster(&self) -> Result<String> {
        let path = self.folder.join("cluster");
        let text = esker_text::read(&path).with_context(|| format!("can't read {}", path.display()))?;
        Ok(text.trim().to_owned())
    }

    /// Issues a certificate for a node or client. Role and name travel as `esker://CLUSTER/ROLE/NAME`.
    pub fn issue(&self, role: &str, name: &str, hosts: &[String], into: &Path) -> Result<Issued> {
        let ca_key = KeyPair::from_pem(&read(&self.key_path())?).context("cannot parse the CA's key")?;
        let issuer =
            Issuer::from_ca_cert_der(&self.own_certificate()?, ca_key).context("cannot parse the CA's certificate")?;
        let mut params =
            CertificateParams::new(hosts.to_vec()).context("a --san is neither a host name nor an address")?;
        params.distinguished_name.push(DnType::CommonName, name);
        let identity = format!("esker://{}/{role}/{name}", self.cluster()?);
        params
            .subject_alt_names
            .push(SanType::URI(identity.as_str().try_into().context("the name does not fit a URI")?));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Strict verifiers require key identifiers. rcgen writes the subject's only together with basic constraints.
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::ExplicitNoCa;
        validity(&mut params, LEAF_YEARS);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &issuer)?;
        fs::create_dir_all(into).with_context(|| format!("can't create {}", into.display()))?;
        let issued = Issued { certificate: into.join(format!("{name}.pem")), key: into.join(format!("{name}.key")) };
        // Both are written before either takes the place of an older one.
        let key = stage(&issued.key, &key.serialize_pem(), PRIVATE)?;
        let certificate = stage(&issued.certificate, &certificate.pem(), PUBLIC)?;
        put(&key, &issued.key)?;
        put(&certificate, &issued.certificate)?;
        Ok(issued)
    }

    /// The certificate that belongs to the CA's key. During a rotation `ca.pem` also holds that of another CA.
    fn own_certificate(&self) -> Result<CertificateDer<'static>> {
        let (pem, key) = (self.certificate_path(), self.key_path());
        let certificates =
            esker_text::pem::certificates(&pem).with_context(|| format!("cannot read {}", pem.display()))?;
        let private = esker_text::pem::private_key(&key).with_context(|| format!("cannot read {}", key.display()))?;
        let provider = rustls::crypto::ring::default_provider();
        let matches = |certificate: &CertificateDer<'static>| {
            CertifiedKey::from_der(vec![certificate.clone()], private.clone_key(), &provider).is_ok()
        };
        let found = certificates.into_iter().find(matches);
        found.with_context(|| format!("no certificate in {} belongs to the CA key {}", pem.display(), key.display()))
    }

    /// Whether the certificate `name` in the authority's folder is of this authority, fits its key, is good for a while
    /// and for all `hosts`; if not, why.
    pub fn check(&self, name: &str, hosts: &[String]) -> Result<()> {
        let (pem, key) = (self.folder.join(format!("{name}.pem")), self.folder.join(format!("{name}.key")));
        let leaf = CertificateDer::from_pem_slice(read(&pem)?.as_bytes()).context("no certificate")?;
        let key = PrivateKeyDer::from_pem_slice(read(&key)?.as_bytes()).context("without a key")?;
        let provider = rustls::crypto::ring::default_provider();
        CertifiedKey::from_der(vec![leaf.clone()], key, &provider).context("not for its key")?;
        let mut roots = RootCertStore::empty();
        roots.add(self.own_certificate()?)?;
        let later =
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(UnixTime::now().as_secs() + SPARE_SECONDS));
        let (leaf, algorithms) = (ParsedCertificate::try_from(&leaf)?, provider.signature_verification_algorithms.all);
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &[], later, algorithms)
            .context("from another CA, or about to expire")?;
        for host in hosts {
            verify_server_name(&leaf, &ServerName::try_from(host.as_str())?)
                .with_context(|| format!("not for {host}"))?;
        }
        Ok(())
    }
}

fn validity(params: &mut CertificateParams, years: i64) {
    let now = OffsetDateTime::now_utc();
    // An hour back: clocks of a cluster differ, and a certificate that is not valid yet stops a node.
    params.not_before = now - Duration::hours(1);
    params.not_after = now + Duration::days(365 * years);
}

fn read(path: &Path) -> Result<String> {
    esker_text::pem::read(path).with_context(|| format!("can't read {}", path.display()))
}

fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    put(&stage(path, text, mode)?, path)
}

/// Writes what is to stand at `path` beside it.
fn stage(path: &Path, text: &str, mode: u32) -> Result<PathBuf> {
    let beside = path.with_added_extension("new");
    let mut options = fs::OpenOptions::new();
    let open = options.write(true).create(true).truncate(true).mode(mode).open(&beside);
    let written = open.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.with_context(|| format!("can't write {}", beside.display()))?;
    Ok(beside)
}

fn put(staged: &Path, path: &Path) -> Result<()> {
    fs::rename(staged, path).with_context(|| format!("can't write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn two_cas_of_one_cluster_are_distinguishable() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let [old, new] =
            ["old", "new"].map(|name| Authority::create(&directory.path().join(name), "test").expect("created"));
        let [old_pem, new_pem] = [&old, &new].map(|ca| read(&ca.certificate_path()).expect("written"));
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates([&old, &new].map(|ca| ca.own_certificate().expect("its own")));
        assert_ne!(roots.roots[0].subject, roots.roots[1].subject);

        fs::write(new.certificate_path(), format!("{old_pem}{new_pem}")).expect("written");
        let issued = new.issue("gateway", "g", &["localhost".to_owned()], &new.folder).expect("issued");
        fs::write(new.certificate_path(), &new_pem).expect("written");
        new.check("g", &[]).expect("issued by the CA whose key it is, although that is second in the file");
        let leaf = esker_text::pem::certificates(issued.certificate).expect("PEM").remove(0);
        // The DER encodings of the OIDs 2.5.29.14 and 2.5.29.35.
        for (extension, oid) in [("subject", [6, 3, 0x55, 0x1d, 14]), ("authority", [6, 3, 0x55, 0x1d, 35])] {
            assert!(leaf.windows(oid.len()).any(|bytes| bytes == oid), "no {extension} key identifier");
        }

        fs::write(new.certificate_path(), old_pem).expect("written");
        assert!(new.issue("gateway", "g", &[], &new.folder).is_err(), "the key belongs to no certificate");
    }

    #[test]
    fn issues_for_a_role_and_keeps_keys_private() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let authority = Authority::create(folder.path(), "test").expect("created");
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let issued = authority.issue("bookie", "b-1", &hosts, folder.path()).expect("issued");
        let mode = fs::metadata(&issued.key).expect("written").permissions().mode();
        assert_eq!(mode & 0o077, 0);
        assert!(Authority::create(folder.path(), "test").is_err(), "an authority is never replaced by accident");
    }
}
