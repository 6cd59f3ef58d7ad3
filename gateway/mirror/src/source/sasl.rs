//! SASL authentication of a new connection.

use std::time::Duration;

use bytes::Bytes;
use esker_kafka::{code, sasl_authenticate, sasl_handshake};
use esker_wire::scram;
use ring::rand::{SecureRandom, SystemRandom};

use super::connection::Connection;
use super::error::{SourceError, accepted, printable};
use super::token::TokenCache;
use crate::config::Sasl;

/// Returns the lifetime of the session, if the broker limits it.
pub async fn authenticate(
    connection: &mut Connection,
    sasl: &Sasl,
    cache: &TokenCache,
) -> Result<Option<Duration>, SourceError> {
    let address = connection.address().to_owned();
    let failed = |reason: String| SourceError::Authentication { address: address.clone(), reason };
    let exchanged = async {
        match sasl {
            Sasl::Plain { user, password } => {
                handshake(connection, "PLAIN").await?;
                step(connection, format!("\0{user}\0{}", password.0).into_bytes()).await
            }
            Sasl::Scram { digest, user, password } => {
                handshake(connection, digest.mechanism()).await?;
                let mut nonce = [0; 18];
                SystemRandom::new().fill(&mut nonce).map_err(|_| failed("no random numbers".to_owned()))?;
                let invalid = |_| failed("the broker's SCRAM response is invalid".to_owned());
                let (client, first) = scram::Client::new(*digest, user, &nonce);
                let challenge = step(connection, first).await?;
                let (proof, second) = client.prove(password.0.as_bytes(), &challenge.auth_bytes).map_err(invalid)?;
                let last = step(connection, second).await?;
                proof.check(&last.auth_bytes).map_err(invalid)?;
                Ok(last)
            }
            Sasl::OAuth { tokens, extensions } => {
                let token = cache.token(tokens).await.map_err(failed)?;
                handshake(connection, "OAUTHBEARER").await?;
                let extensions: String = extensions.iter().map(|(key, value)| format!("{key}={value}\x01")).collect();
                let first = format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01");
                let response = step(connection, first.into_bytes()).await?;
                // RFC 7628: the server rejects a token with a challenge that gives the reason.
                if !response.auth_bytes.is_empty() {
                    let reason = printable(&String::from_utf8_lossy(&response.auth_bytes));
                    return Err(failed(format!("the broker rejected the OAuth token: {reason}")));
                }
                Ok(response)
            }
        }
    };
    match exchanged.await {
        Ok(last) => Ok(u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis)),
        Err(error @ SourceError::Rejected { .. }) => Err(failed(error.to_string())),
        Err(error) => Err(error),
    }
}

async fn handshake(connection: &mut Connection, mechanism: &str) -> Result<(), SourceError> {
    let response = connection.call(sasl_handshake::Request { mechanism: mechanism.to_owned() }).await?;
    let offered = format!("the listener offers {}", response.mechanisms.join(", "));
    let detail = (response.error_code == code::UNSUPPORTED_SASL_MECHANISM).then_some(offered.as_str());
    accepted(response.error_code, detail, || format!("cannot authenticate with {mechanism}"))
}

async fn step(connection: &mut Connection, token: Vec<u8>) -> Result<sasl_authenticate::Response, SourceError> {
    let response = connection.call(sasl_authenticate::Request { auth_bytes: Bytes::from(token) }).await?;
    accepted(response.error_code, response.error_message.as_deref(), || "cannot authenticate".to_owned())?;
    Ok(response)
}
