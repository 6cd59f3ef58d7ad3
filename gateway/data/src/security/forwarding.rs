//! Lets a gateway's console pass on its users' addresses, for host ACLs and the audit.
//!
//! The console connects to every gateway, so the proof is an HMAC under a secret that all gateways, and no clients, have.

use std::net::IpAddr;
use std::time::Duration;

use esker_metadata_core::{AlterUser, Secret, State};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Hello};
use ring::hmac;

use super::Security;
use crate::config::Rights;
use crate::ids::random;

const SECRET_WAIT: Duration = Duration::from_secs(5);

impl Security {
    /// None: the cluster has no secret yet, and no ACL can apply on this listener.
    pub async fn prove_address(&self, address: IpAddr) -> Result<Option<Vec<u8>>, ErrorInfo> {
        let quic = &self.config.quic;
        if self.view.read(key).is_none() && quic.rights.of(quic.knows_callers()) != Rights::All {
            let late =
                |_| ErrorInfo::new(ErrorCode::MetadataUnavailable, "the metadata quorum did not respond in time");
            tokio::time::timeout(SECRET_WAIT, self.create_secret()).await.map_err(late)??;
        }
        Ok(self.view.read(key).map(|key| hmac::sign(&key, &message(address)).as_ref().to_vec()))
    }

    /// The address that a client's hello carries, if any. A wrong proof is an error: ignoring it would bypass host ACLs.
    pub fn forwarded_address(&self, hello: &Hello) -> Result<Option<IpAddr>, ErrorInfo> {
        if hello.forwarded_for.is_empty() {
            return Ok(None);
        }
        match (hello.forwarded_for.parse(), self.view.read(key)) {
            (Ok(address), Some(key)) if hmac::verify(&key, &message(address), &hello.forwarded_proof).is_ok() => {
                Ok(Some(address))
            }
            _ => Err(ErrorInfo::new(ErrorCode::NotAuthorized, "the proof of the forwarded address is invalid")),
        }
    }

    /// The first change to a user stores the secret. This one changes nothing else.
    async fn create_secret(&self) -> Result<(), ErrorInfo> {
        let command = AlterUser {
            by: None,
            name: "\0".to_owned(),
            admin: None,
            disabled: None,
            credentials: Vec::new(),
            without: Vec::new(),
            log_out: false,
            delete: false,
            decoy: Secret(random()?.to_vec()),
            tenant: None,
            groups: None,
        };
        let proposed = self.store.propose(vec![command.into()]).await;
        let proposed = proposed.map_err(|error| ErrorInfo::new(ErrorCode::MetadataUnavailable, error.to_string()))?;
        self.view.reached(proposed.revision).await;
        match proposed.single() {
            // A cluster that is too old for users has no ACLs either.
            Err(reject) if reject.code != ErrorCode::NewerVersion => Err(ErrorInfo::new(reject.code, reject.reason)),
            _ => Ok(()),
        }
    }
}

fn key(state: &State) -> Option<hmac::Key> {
    state.decoy().map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret))
}

/// The prefix separates it from the SCRAM salts that are derived from the same secret.
fn message(address: IpAddr) -> Vec<u8> {
    format!("forwarded for {address}").into_bytes()
}
