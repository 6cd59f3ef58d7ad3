//! What proves the passwords of users, as Kafka's tools set it.

use std::collections::BTreeMap;

use esker_gateway_data::security::login::digest_of;
use esker_kafka::{alter_user_scram_credentials as alter_api, code, describe_user_scram_credentials as describe_api};
use esker_metadata_core::wire::Wire;
use esker_metadata_core::{CredentialRecord, Mechanism, Secret};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::errors;
use super::session::{Session, message};
use crate::admin::users::{self, UserChange};

pub fn describe(session: &Session, request: describe_api::Request) -> describe_api::Response {
    let mut named: BTreeMap<String, usize> = BTreeMap::new();
    request.users.unwrap_or_default().into_iter().for_each(|user| *named.entry(user.name).or_default() += 1);
    let found = match users::list(session.caller(), |name| named.is_empty() || named.contains_key(name)) {
        Ok(found) => found,
        Err(error) => {
            let (error_code, error_message) = (errors::cluster(&error), message(&error));
            return describe_api::Response { error_code, error_message, ..Default::default() };
        }
    };
    let info = |(mechanism, iterations): (Mechanism, u32)| describe_api::Credential {
        mechanism: mechanism as i8,
        iterations: i32::try_from(iterations).unwrap_or(i32::MAX),
    };
    let mut results = BTreeMap::new();
    for user in found.into_iter().filter(|user| !user.credentials.is_empty()) {
        let (name, credential_infos) = (&user.record.name, user.credentials.into_iter().map(info).collect());
        let result =
            describe_api::User { user: name.clone(), error_code: code::NONE, error_message: None, credential_infos };
        results.insert(name.clone(), result);
    }
    for (user, times) in named {
        let (error_code, reason) = match results.contains_key(&user) {
            _ if times > 1 => (code::DUPLICATE_RESOURCE, "the user is named twice in the request"),
            false => (code::RESOURCE_NOT_FOUND, "the user has no SCRAM credential"),
            true => continue,
        };
        let error_message = Some(reason.to_owned());
        results
            .insert(user.clone(), describe_api::User { user, error_code, error_message, credential_infos: Vec::new() });
    }
    describe_api::Response { error_message: None, results: results.into_values().collect(), ..Default::default() }
}

/// What one user is to get and to lose.
#[derive(Default)]
struct Changes {
    credentials: Vec<Result<CredentialRecord, ErrorInfo>>,
    without: Vec<Result<Mechanism, ErrorInfo>>,
}

pub async fn alter(session: &Session, request: alter_api::Request) -> alter_api::Response {
    let mut users: BTreeMap<String, Changes> = BTreeMap::new();
    for deletion in request.deletions {
        let mechanism = mechanism(deletion.mechanism);
        users.entry(deletion.name).or_default().without.push(mechanism);
    }
    for upsertion in request.upsertions {
        let credential = credential(&upsertion);
        users.entry(upsertion.name).or_default().credentials.push(credential);
    }
    let mut results = Vec::with_capacity(users.len());
    for (user, changes) in users {
        let change = user_change(session, changes);
        let invalid = change.as_ref().err().map(|(error_code, _)| *error_code);
        let error = users::alter(session.caller(), &user, change.map_err(|(_, error)| error)).await.err();
        let error_code = match &error {
            None => code::NONE,
            Some(error) if error.error_code() == Some(ErrorCode::NotAuthorized) => errors::cluster(error),
            Some(error) => invalid.unwrap_or_else(|| errors::general(error)),
        };
        results.push(alter_api::Altered { user, error_code, error_message: error.as_ref().and_then(message) });
    }
    alter_api::Response { throttle_time_ms: 0, results }
}

/// An error comes with its Kafka code, because `ErrorCode` has none for a duplicate.
fn user_change(session: &Session, changes: Changes) -> Result<UserChange, (i16, ErrorInfo)> {
    let coded = |error: ErrorInfo| (errors::general(&error), error);
    // The request carries the salted password, which is enough to authenticate.
    if !session.door.listener.config.has_tls() && !session.principal.host().to_canonical().is_loopback() {
        let reason = "passwords are set over TLS, or on the gateway's own machine";
        return Err(coded(ErrorInfo::new(ErrorCode::UnacceptableCredential, reason)));
    }
    let set_credentials = changes.credentials.into_iter().collect::<Result<Vec<_>, _>>().map_err(coded)?;
    let delete_credentials = changes.without.into_iter().collect::<Result<Vec<_>, _>>().map_err(coded)?;
    let mut named: Vec<Mechanism> =
        set_credentials.iter().map(|c| c.mechanism).chain(delete_credentials.iter().copied()).collect();
    named.sort_unstable();
    if named.windows(2).any(|pair| pair[0] == pair[1]) {
        let error = ErrorInfo::new(ErrorCode::InvalidRequest, "the user's mechanism is named twice in the request");
        return Err((code::DUPLICATE_RESOURCE, error));
    }
    Ok(UserChange { set_credentials, delete_credentials, ..UserChange::default() })
}

fn mechanism(number: i8) -> Result<Mechanism, ErrorInfo> {
    let known = u32::try_from(number).ok().and_then(|number| Mechanism::from_wire(number).ok());
    known.ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, format!("there is no SCRAM mechanism {number}")))
}

fn credential(upsertion: &alter_api::Upsertion) -> Result<CredentialRecord, ErrorInfo> {
    let mechanism = mechanism(upsertion.mechanism)?;
    let keys = digest_of(mechanism).keys(&upsertion.salted_password);
    Ok(CredentialRecord {
        user: upsertion.name.clone(),
        mechanism,
        iterations: u32::try_from(upsertion.iterations).unwrap_or(0),
        salt: Secret(upsertion.salt.to_vec()),
        stored_key: Secret(keys.stored),
        server_key: Secret(keys.server),
    })
}
