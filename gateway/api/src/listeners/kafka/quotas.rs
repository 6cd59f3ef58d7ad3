//! Quotas, as Kafka's tools see them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use esker_kafka::{alter_client_quotas as alter_api, code, describe_client_quotas as describe_api};
use esker_metadata_core::{QuotaFor, QuotaRecord};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::errors;
use super::session::{Session, message};
use crate::admin::quotas::{self, QuotaChange};

const USER: &str = "user";
const CLIENT: &str = "client-id";
const ADDRESS: &str = "ip";
const WHOLE: [&str; 3] = ["producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"];
/// How a filter means names.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

fn invalid(reason: impl Into<String>) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, reason)
}

/// Names of a record with their kinds; empty is the default.
fn parts(whom: &QuotaFor) -> [(&'static str, &Option<String>); 3] {
    [(USER, &whom.user), (CLIENT, &whom.client), (ADDRESS, &whom.address)]
}

pub fn describe(session: &Session, request: describe_api::Request) -> describe_api::Response {
    let failed = |error_code, reason: &str| describe_api::Response {
        error_code,
        error_message: Some(reason.to_owned()),
        entries: None,
        ..Default::default()
    };
    let all = match quotas::list(session.caller()) {
        Ok(all) => all,
        Err(error) => return failed(errors::cluster(&error), &error.message),
    };
    let types: BTreeSet<&str> = request.components.iter().map(|component| component.entity_type.as_str()).collect();
    if types.len() < request.components.len() || types.contains("") || (types.contains(ADDRESS) && types.len() > 1) {
        return failed(code::INVALID_REQUEST, "a quota filter names each entity type once, and ip only alone");
    }
    if types.iter().any(|name| ![USER, CLIENT, ADDRESS].contains(name)) {
        return failed(code::UNSUPPORTED_VERSION, "the quota entity types are user, client-id and ip");
    }
    let known = |component: &describe_api::Component| {
        matches!((component.match_type, &component._match), (EXACT, Some(_)) | (DEFAULT | ANY, None))
    };
    if !request.components.iter().all(known) {
        return failed(code::INVALID_REQUEST, "a quota filter matches user, client-id and ip, by name, default or any");
    }
    // Kafka's protocol has no entity type for tenants.
    let wanted = all.iter().filter(|quota| quota.whom.tenant.is_none() && means(&request, &quota.whom));
    let entries = wanted.map(|quota| entry(quota)).collect();
    describe_api::Response { error_message: None, entries: Some(entries), ..Default::default() }
}

fn means(request: &describe_api::Request, whom: &QuotaFor) -> bool {
    let fits = |component: &describe_api::Component| {
        let name = parts(whom)
            .into_iter()
            .find(|(kind, _)| *kind == component.entity_type)
            .and_then(|(_, name)| name.as_ref());
        name.is_some_and(|name| match component.match_type {
            EXACT => component._match.as_ref() == Some(name),
            DEFAULT => name.is_empty(),
            _ => true,
        })
    };
    let named = parts(whom).iter().filter(|(_, name)| name.is_some()).count();
    request.components.iter().all(fits) && (!request.strict || named == request.components.len())
}

fn entry(quota: &QuotaRecord) -> describe_api::Entry {
    let entity = parts(&quota.whom).into_iter().filter_map(|(kind, name)| {
        let entity_name = Some(name.clone()?).filter(|name| !name.is_empty());
        Some(describe_api::Entity { entity_type: kind.to_owned(), entity_name })
    });
    let values = quotas::rates(quota).map(|(key, value)| describe_api::Value { key, value });
    describe_api::Entry { entity: entity.collect(), values: values.collect() }
}

pub async fn alter(session: &Session, request: alter_api::Request) -> alter_api::Response {
    let changes = request.entries.iter().map(change).collect();
    let outcomes = quotas::alter(session.caller(), changes, request.validate_only).await;
    let entries = request.entries.into_iter().zip(outcomes).map(|(asked, outcome)| alter_api::Entry {
        error_code: outcome.as_ref().err().map_or(code::NONE, errors::cluster),
        error_message: outcome.as_ref().err().and_then(message),
        entity: asked.entity,
    });
    alter_api::Response { throttle_time_ms: 0, entries: entries.collect() }
}

fn change(asked: &alter_api::RequestEntry) -> Result<QuotaChange, ErrorInfo> {
    let mut whom = QuotaFor::NOBODY;
    for entity in &asked.entity {
        let part = match entity.entity_type.as_str() {
            USER => &mut whom.user,
            CLIENT => &mut whom.client,
            ADDRESS => &mut whom.address,
            other => return Err(invalid(format!("unsupported quota entity type {other:?}"))),
        };
        if entity.entity_name.as_deref() == Some("") || part.is_some() {
            return Err(invalid("each part of a quota's entity has one name, and none is the default"));
        }
        *part = Some(entity.entity_name.clone().unwrap_or_default());
    }
    let mut keys = BTreeSet::new();
    for op in &asked.ops {
        if !keys.insert(&op.key) {
            return Err(invalid(format!("quota {:?} is set twice", op.key)));
        }
        if !op.remove && WHOLE.contains(&op.key.as_str()) && op.value.fract() > 1e-6 {
            return Err(invalid(format!("{} must be a whole number, not {}", op.key, op.value)));
        }
    }
    // An existing quota of a host name can still be removed.
    let is_name = |address: &&String| !address.is_empty() && address.parse::<IpAddr>().is_err();
    if let Some(name) = whom.address.as_ref().filter(is_name).filter(|_| asked.ops.iter().any(|op| !op.remove)) {
        return Err(invalid(format!("{name} is not a valid IP address; host names are not resolved")));
    }
    let rates = asked.ops.iter().map(|op| (op.key.clone(), (!op.remove).then_some(op.value)));
    Ok(QuotaChange { entity: whom, rates: rates.collect() })
}
