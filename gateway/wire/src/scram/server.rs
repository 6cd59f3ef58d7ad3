use subtle::ConstantTimeEq;

use super::text::{decode, encode, unescape, value};
use super::{Digest, Keys, Refused, SALT_BYTES, xor};

/// A message of the client is no longer.
const MESSAGE_MAX: usize = 8 << 10;

/// What is known of a user's password.
#[derive(Clone)]
pub struct Credential {
    pub iterations: u32,
    pub salt: Vec<u8>,
    pub keys: Keys,
}

/// The client has named itself.
#[derive(Debug)]
pub struct First {
    pub user: String,
    digest: Digest,
    /// Whether it could bind to a channel: comes back with the proof.
    header: String,
    bare: String,
    nonce: String,
}

/// Waits for the proof.
pub struct Server {
    pub(super) user: String,
    pub(super) digest: Digest,
    pub(super) header: String,
    /// The client's and ours.
    pub(super) nonce: String,
    pub(super) client_nonce: String,
    /// What both sides sign, without its last part.
    pub(super) signed: String,
    pub(super) keys: Keys,
}

/// The client knows the password.
#[derive(Debug, PartialEq, Eq)]
pub struct Last {
    pub user: String,
    /// Proves to the client that the server knows it too.
    pub answer: Vec<u8>,
}

impl First {
    pub fn read(digest: Digest, message: &[u8]) -> Result<Self, Refused> {
        let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_MAX).ok_or(Refused)?;
        let mut parts = text.splitn(3, ',');
        let (binding, acting, bare) = (parts.next(), parts.next(), parts.next().ok_or(Refused)?);
        if !matches!(binding, Some("n" | "y")) {
            return Err(Refused);
        }
        let mut fields = bare.split(',');
        let user = unescape(value(fields.next(), 'n')?)?;
        let nonce = value(fields.next(), 'r')?;
        // The authorization id, if present, must be the user itself.
        let acts_for =
            acting.map(|acting| if acting.is_empty() { Ok(user.clone()) } else { unescape(value(Some(acting), 'a')?) });
        if user.is_empty() || nonce.is_empty() || !fields.all(is_optional) || acts_for != Some(Ok(user.clone())) {
            return Err(Refused);
        }
        let header = text[..text.len() - bare.len()].to_owned();
        Ok(Self { user, digest, header, bare: bare.to_owned(), nonce: nonce.to_owned() })
    }

    /// The challenge. `nonce` is random and used once.
    pub fn challenge(self, credential: Credential, nonce: &[u8]) -> (Server, Vec<u8>) {
        let client_nonce = self.nonce;
        let nonce = format!("{client_nonce}{}", encode(nonce));
        let challenge = format!("r={nonce},s={},i={}", encode(&credential.salt), credential.iterations);
        let signed = format!("{},{challenge},", self.bare);
        let Self { user, digest, header, .. } = self;
        (Server { user, digest, header, nonce, client_nonce, signed, keys: credential.keys }, challenge.into_bytes())
    }
}

impl Server {
    pub fn check(self, message: &[u8]) -> Result<Last, Refused> {
        let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_MAX).ok_or(Refused)?;
        let (unproved, proof) = text.rsplit_once(",p=").ok_or(Refused)?;
        let mut fields = unproved.split(',');
        let header = decode(value(fields.next(), 'c')?)?;
        let nonce = value(fields.next(), 'r')?;
        // librdkafka before 2.6.1 says its own part twice. What counts is that ours is there, which nobody could foresee.
        let is_ours = nonce == self.nonce || nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        if header != self.header.as_bytes() || !is_ours || !fields.all(is_optional) {
            return Err(Refused);
        }
        let signed = [self.signed.as_bytes(), unproved.as_bytes()];
        let signature = self.digest.hmac(&self.keys.stored, &signed);
        let proof = decode(proof)?;
        let stored = self.digest.hash(&xor(&proof, &signature));
        match proof.len() == signature.len() && bool::from(stored.ct_eq(&self.keys.stored)) {
            true => {
                let answer = format!("v={}", encode(&self.digest.hmac(&self.keys.server, &signed)));
                Ok(Last { user: self.user, answer: answer.into_bytes() })
            }
            false => Err(Refused),
        }
    }
}

/// Whether an extension can be ignored (RFC 5802, section 5.1). `m` is mandatory, and `tokenauth=true` means that the name is the
/// id of a Kafka delegation token.
fn is_optional(extension: &str) -> bool {
    extension.split_once('=').is_some_and(|(key, value)| {
        let is_well_formed = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_well_formed && key != "m" && !(key == "tokenauth" && value.eq_ignore_ascii_case("true"))
    })
}

impl Credential {
    /// For a user who is not there: the same salt each time, and keys that no password has.
    pub fn unknown(secret: &[u8], digest: Digest, user: &str, iterations: u32) -> Self {
        let mut salt = Digest::Sha256.hmac(secret, &[b"salt", digest.mechanism().as_bytes(), user.as_bytes()]);
        salt.truncate(SALT_BYTES);
        Self { iterations, salt, keys: Keys { stored: Vec::new(), server: Vec::new() } }
    }

    /// For a password that was told. Slow on purpose.
    pub fn is_of(&self, digest: Digest, password: &[u8]) -> bool {
        let keys = digest.keys(&digest.salted(password, &self.salt, self.iterations));
        keys.stored.ct_eq(&self.keys.stored).into()
    }
}
