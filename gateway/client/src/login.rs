use std::time::Duration;

use esker_types::{Frame, opcode};
use esker_wire::native::{LoginAnswer, UserCredential};
use esker_wire::scram::{self, Digest};
use quinn::SendStream;

use crate::error::{Error, RemoteError};
use crate::identity::{Identity, Login, Tokens};
use crate::stream::{FrameReader, write_frame};

/// Rounds over a new password: what Kafka's tools choose.
const ITERATIONS: u32 = 4_096;
const BY_TOKEN: &str = "OAUTHBEARER";

/// Something that nobody can foresee.
fn random() -> Result<[u8; scram::SALT_BYTES], Error> {
    let mut bytes = [0; scram::SALT_BYTES];
    let filled = rustls::crypto::ring::default_provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| Error::Config("the operating system's random number generator failed".to_owned()))?;
    Ok(bytes)
}

/// What a cluster keeps of a password, for both mechanisms.
pub(crate) fn credentials(password: &str) -> Result<Vec<UserCredential>, Error> {
    let of = |(mechanism, digest): (u32, Digest)| {
        let salt = random()?.to_vec();
        let keys = digest.keys(&digest.salted(password.as_bytes(), &salt, ITERATIONS));
        let (stored_key, server_key) = (keys.stored, keys.server);
        Ok(UserCredential { mechanism, iterations: ITERATIONS, salt, stored_key, server_key })
    };
    [(1, Digest::Sha256), (2, Digest::Sha512)].into_iter().map(of).collect()
}

/// The stream on which a client says who it is.
#[derive(Debug)]
pub(crate) struct Control {
    pub(crate) server: String,
    pub(crate) send: SendStream,
    pub(crate) receive: FrameReader,
    /// Of the last request on it.
    pub(crate) request: u64,
}

impl Control {
    /// Gives for how long that holds. None: as long as the connection.
    pub(crate) async fn log_in(
        &mut self,
        mechanisms: &[String],
        identity: Option<&Identity>,
    ) -> Result<Option<Duration>, Error> {
        let done = match identity {
            Some(Identity::Password(login)) => self.prove(mechanisms, login).await?,
            Some(Identity::Tokens(tokens)) => self.show(mechanisms, tokens).await?,
            Some(Identity::Certificate { chain, .. }) => {
                let chain = chain.display();
                return Err(Error::Config(format!(
                    "{} requires SASL authentication, and does not accept the certificate {chain}",
                    self.server
                )));
            }
            None => {
                return Err(Error::Config(format!(
                    "{} requires authentication: specify a user and a password",
                    self.server
                )));
            }
        };
        Ok(Some(done.lifetime_ms).filter(|lifetime| *lifetime > 0).map(Duration::from_millis))
    }

    /// Proves the password, and that the gateway knows it too.
    async fn prove(&mut self, mechanisms: &[String], login: &Login) -> Result<LoginAnswer, Error> {
        let known = |digest: &Digest| mechanisms.iter().any(|mechanism| mechanism == digest.mechanism());
        let digest = Digest::ALL.into_iter().find(known).ok_or_else(|| self.others(mechanisms))?;
        let (client, first) = scram::Client::new(digest, &login.user, &random()?);
        let challenge = self.tell(digest.mechanism(), first).await?;
        let proved = client.prove(login.password.as_bytes(), &challenge.token);
        let (proof, last) = proved.map_err(|_| self.protocol("its SCRAM challenge is malformed"))?;
        let answer = self.tell(digest.mechanism(), last).await?;
        match answer.done && proof.check(&answer.token).is_ok() {
            true => Ok(answer),
            false => Err(self.protocol("its SCRAM server signature is invalid")),
        }
    }

    async fn show(&mut self, mechanisms: &[String], tokens: &Tokens) -> Result<LoginAnswer, Error> {
        if !mechanisms.iter().any(|mechanism| mechanism == BY_TOKEN) {
            return Err(self.others(mechanisms));
        }
        let token = tokens.next().await.map_err(|why| Error::Config(format!("cannot obtain a token: {why}")))?;
        let answer = self.tell(BY_TOKEN, format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()).await?;
        if answer.done {
            return Ok(answer);
        }
        // It was told why in its own words, which say little; the refusal proper follows this.
        self.tell(BY_TOKEN, vec![1]).await?;
        Err(self.protocol("it both rejected and accepted the token"))
    }

    fn others(&self, mechanisms: &[String]) -> Error {
        Error::Config(format!("{} accepts only the SASL mechanisms {}", self.server, mechanisms.join(", ")))
    }

    fn protocol(&self, reason: &str) -> Error {
        Error::Protocol { server: self.server.clone(), reason: reason.to_owned() }
    }

    async fn tell(&mut self, mechanism: &str, token: Vec<u8>) -> Result<LoginAnswer, Error> {
        let server = &self.server;
        let lost = |reason: String| Error::Unreachable(format!("{server}: {reason}"));
        let login = esker_wire::native::Login { mechanism: mechanism.to_owned(), token };
        self.request += 1;
        let frame = Frame::new(opcode::LOGIN, self.request, &login);
        write_frame(&mut self.send, &frame).await.map_err(|e| lost(e.to_string()))?;
        let answer = self.receive.next().await.map_err(|e| lost(e.to_string()))?;
        let answer = answer.ok_or_else(|| lost("closed during authentication".to_owned()))?;
        if answer.is_error() {
            return Err(Error::Refused(RemoteError::of(&answer).map_err(|e| self.protocol(&e.to_string()))?));
        }
        answer.decode_control().map_err(|e| self.protocol(&e.to_string()))
    }
}

/// Logs in again and again, each time before the last login is over, as long as the connection stands.
pub(crate) async fn stay(
    quic: quinn::Connection,
    mut control: Control,
    (mechanisms, identity): (Vec<String>, Identity),
    mut lifetime: Duration,
) {
    loop {
        tokio::select! {
            _ = quic.closed() => return,
            () = tokio::time::sleep(lifetime * 4 / 5) => {}
        }
        match control.log_in(&mechanisms, Some(&identity)).await {
            Ok(Some(next)) => lifetime = next,
            Ok(None) => break,
            Err(error) => {
                // The next connection says so to whoever needs one.
                tracing::debug!(server = control.server, %error, "reauthentication failed");
                break;
            }
        }
    }
    // The stream stays open as long as the connection.
    quic.closed().await;
}
