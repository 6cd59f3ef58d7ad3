//! SCRAM credentials in a recovery point, encrypted under a key that the operator holds.
//!
//! ```text
//! byte 0 salt, 32 random bytes   32 AES-256-GCM of a metadata snapshot that holds only users and credentials
//! ```
//! The AES key is HKDF-SHA256 of the operator's secret with that salt and the cluster id. It encrypts one message, so the nonce
//! is zero.

use std::fmt;
use std::io::Read;
use std::path::Path;

use esker_metadata_core::{Change, State, decode_snapshot, encode_snapshot};
use esker_types::ClusterId;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};

const SALT_LEN: usize = 32;
/// Length of the secret, bytes.
const SECRET_MIN: usize = 32;
const SECRET_MAX: usize = 4_096;

/// The operator's secret.
#[derive(Clone)]
pub struct CredentialsKey(Vec<u8>);

impl CredentialsKey {
    /// Reads the secret from a file. Leading and trailing whitespace is ignored.
    ///
    /// # Errors
    /// A message that names the file and the remedy.
    pub fn read(path: &Path) -> Result<Self, String> {
        let mut bytes = Vec::new();
        let read = std::fs::File::open(path).and_then(|file| file.take(SECRET_MAX as u64 + 1).read_to_end(&mut bytes));
        read.map_err(|error| format!("cannot read the credentials key {}: {error}", path.display()))?;
        if bytes.len() > SECRET_MAX || bytes.trim_ascii().len() < SECRET_MIN {
            return Err(format!(
                "the credentials key {} must hold {SECRET_MIN} to {SECRET_MAX} bytes: create it with `openssl rand -hex 32`",
                path.display()
            ));
        }
        Ok(Self(bytes.trim_ascii().to_vec()))
    }

    /// Encrypts the users and credentials of `state`. None: the system has no random numbers.
    pub fn seal(&self, state: &State) -> Option<Vec<u8>> {
        let rows = state.rows().filter(|row| matches!(row, Change::User(_) | Change::Credential(_)));
        let mut bytes = encode_snapshot(&State::from_rows(state.revision(), state.wall(), rows));
        let mut salt = [0; SALT_LEN];
        SystemRandom::new().fill(&mut salt).ok()?;
        self.derive(&salt, state.cluster()?.id)?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut bytes).ok()?;
        Some([&salt[..], &bytes].concat())
    }

    /// The credentials in `sealed` that apply to `state`. A user who was deleted, recreated or logged out after they were
    /// sealed gets none. None: this is not the key that sealed them.
    pub fn open(&self, sealed: &[u8], state: &State) -> Option<Vec<Change>> {
        let (salt, bytes) = sealed.split_at_checked(SALT_LEN)?;
        let mut bytes = bytes.to_vec();
        let plain = self.derive(salt, state.cluster()?.id)?.open_in_place(nonce(), Aad::empty(), &mut bytes).ok()?;
        let then = decode_snapshot(plain).ok()?;
        let generation = |state: &State, user: &str| state.user(user).map(|user| user.generation);
        let applies = |row: &Change| match row {
            Change::Credential(row) => generation(&then, &row.user) == generation(state, &row.user),
            _ => false,
        };
        Some(then.rows().filter(applies).collect())
    }

    fn derive(&self, salt: &[u8], cluster: ClusterId) -> Option<LessSafeKey> {
        let info: [&[u8]; 2] = [b"esker credentials 1", &cluster.0];
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let key = UnboundKey::from(secret.expand(&info, &AES_256_GCM).ok()?);
        Some(LessSafeKey::new(key))
    }
}

impl fmt::Debug for CredentialsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use esker_metadata_core::{ClusterRecord, CredentialRecord, Mechanism, Secret, UserRecord};
    use esker_types::{Quorum, WallMs};

    use super::*;

    fn state(cluster: u8, users: &[(&str, u64)]) -> State {
        let cluster = ClusterRecord::born(ClusterId([cluster; 16]), 9, Quorum { write: 1, ack: 1 }, false, 1);
        let rows = users.iter().flat_map(|&(name, generation)| {
            let (name, secret) = (name.to_owned(), || Secret(vec![7; 32]));
            let credential = CredentialRecord {
                user: name.clone(),
                mechanism: Mechanism::ScramSha256,
                iterations: 4_096,
                salt: secret(),
                stored_key: secret(),
                server_key: secret(),
            };
            let (tenant, groups) = (String::new(), Vec::new());
            let user = UserRecord { name, admin: false, disabled: false, generation, tenant, groups, deleted: false };
            [Change::User(Arc::new(user)), Change::Credential(Arc::new(credential))]
        });
        State::from_rows(1, WallMs(0), rows.chain([Change::Cluster(Arc::new(cluster))]))
    }

    #[test]
    fn only_the_same_key_and_cluster_open_them_and_revoked_ones_stay_revoked() {
        let key = CredentialsKey(vec![1; 32]);
        let then = state(1, &[("kept", 1), ("logged-out", 1), ("deleted", 1)]);
        let sealed = key.seal(&then).expect("sealed");
        assert_ne!(key.seal(&then).as_ref(), Some(&sealed), "each has its own salt");
        let now = state(1, &[("kept", 1), ("logged-out", 2), ("new", 3)]).without_credentials();
        let kept = then.credentials("kept").cloned().map(Change::Credential).collect();
        assert_eq!(key.open(&sealed, &now), Some(kept));
        assert_eq!(CredentialsKey(vec![2; 32]).open(&sealed, &now), None);
        assert_eq!(key.open(&sealed, &state(2, &[("kept", 1)])), None);
        assert!((0..sealed.len()).all(|len| key.open(&sealed[..len], &now).is_none()));
    }
}
