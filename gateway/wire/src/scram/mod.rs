//! SCRAM (RFC 5802, 7677): a password is proved, and never told. Both halves, without IO; random bytes come from outside.

mod client;
mod server;
mod text;

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};

pub use client::{Client, Proof};
pub use server::{Credential, First, Last, Server};

/// Bytes in a salt that Esker generates. Unknown users get a salt of the same length.
pub const SALT_BYTES: usize = 18;

/// Of which the mechanism takes its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Digest {
    Sha256,
    Sha512,
}

/// The other side does not speak the protocol, or does not know the password. One text for all: it may go to the other side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("authentication failed: user or password is wrong")]
pub struct Refused;

/// What a server keeps of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    pub stored: Vec<u8>,
    pub server: Vec<u8>,
}

impl Digest {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The password after many rounds: slow on purpose.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.hash_algorithm().output_len()];
        pbkdf2::derive(algorithm, NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN), salt, password, &mut salted);
        salted
    }

    pub fn keys(self, salted: &[u8]) -> Keys {
        let client = self.hmac(salted, &[b"Client Key"]);
        Keys { stored: self.hash(&client), server: self.hmac(salted, &[b"Server Key"]) }
    }

    fn hash_algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.hash_algorithm(), bytes).as_ref().to_vec()
    }

    /// Of the parts, one behind the other.
    fn hmac(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        let mut context = hmac::Context::with_key(&hmac::Key::new(algorithm, key));
        parts.iter().for_each(|part| context.update(part));
        context.sign().as_ref().to_vec()
    }
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests;
