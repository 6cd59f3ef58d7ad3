use std::fmt;

use subtle::ConstantTimeEq;

use crate::wire::{Canon, DecodeError, Wire};

crate::codes! {
    /// How a password is proved, with Kafka's numbers.
    pub enum Mechanism {
        #[default]
        ScramSha256 = 1,
        ScramSha512 = 2,
    }
}

crate::messages! {
    /// Somebody who logs in, or who may do more than rules say.
    pub struct UserRecord {
        1 name: String = [string],
        /// May do everything.
        2 admin: bool = [bool],
        /// Can't log in.
        3 disabled: bool = [bool],
        /// Whoever logged in while it was another one is out.
        4 generation: u64 = [uint64],
        /// Whose names it works with. Empty: it is nobody's tenant.
        5 tenant: String = [string],
        /// What rules for `Group:NAME` mean too.
        6 groups: Vec<String> = [string, repeated],
        /// A tombstone: always disabled, and not listed. Without it a token or certificate with this name would authenticate
        /// as a user outside any tenant.
        7 deleted: bool = [bool],
    }

    /// What proves a user's password by one mechanism. The password itself is nowhere.
    pub struct CredentialRecord {
        1 user: String = [string],
        2 mechanism: Mechanism = [uint32],
        3 iterations: u32 = [uint32],
        4 salt: Secret = [bytes = "vec"],
        5 stored_key: Secret = [bytes = "vec"],
        6 server_key: Secret = [bytes = "vec"],
    }
}

impl UserRecord {
    /// Begins the names of what is its tenant's. Empty: it has none.
    pub fn home(&self) -> String {
        if self.tenant.is_empty() { String::new() } else { format!("{}.", self.tenant) }
    }
}

/// Bytes that no log may show, compared in constant time.
#[derive(Clone, Default)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for Secret {}

impl Wire for Secret {
    type Proto = Vec<u8>;
    fn to_wire(&self) -> Vec<u8> {
        self.0.clone()
    }
    fn from_wire(proto: Vec<u8>) -> Result<Self, DecodeError> {
        Ok(Self(proto))
    }
    fn digest(&self, into: &mut Canon) {
        into.bytes(&self.0);
    }
    fn is_default(&self) -> bool {
        self.0.is_empty()
    }
}
