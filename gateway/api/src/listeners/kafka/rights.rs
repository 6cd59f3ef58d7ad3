//! Rules on who may do what, as Kafka's tools see them.

use std::collections::BTreeMap;

use esker_kafka::{bounded, code, create_acls, delete_acls, describe_acls};
use esker_metadata_core::rights::{Acl, AclFilter, Pattern, PatternFilter, ResourceKind};
use esker_metadata_core::wire::Wire;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::errors;
use super::session::{Session, message};
use crate::admin::acls;

/// Of every code that a filter may leave open.
const ANY: i8 = 1;

/// What a filter says. None: it means nothing that there can be, such as delegation tokens.
fn filter(
    (resource, name, pattern): (i8, Option<String>, i8),
    (principal, host, operation, permission): (Option<String>, Option<String>, i8, i8),
) -> Result<Option<AclFilter>, ErrorInfo> {
    let codes = [resource, pattern, operation, permission];
    if codes.iter().any(|code| *code < ANY) {
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, "the filter has a kind that is not known"));
    }
    let (resource, operation, permission) = (chosen(resource), chosen(operation), chosen(permission));
    let (Ok(resource), Ok(operation), Ok(permission), Some(pattern)) =
        (resource, operation, permission, read::<PatternFilter>(pattern))
    else {
        return Ok(None);
    };
    Ok(Some(AclFilter { resource, name, pattern, principal, host, operation, permission }))
}

fn read<T: Wire<Proto = u32>>(code: i8) -> Option<T> {
    T::from_wire(u32::try_from(code).ok()?).ok()
}

/// None: any. An error: nothing that is here.
fn chosen<T: Wire<Proto = u32>>(code: i8) -> Result<Option<T>, ()> {
    match code {
        ANY => Ok(None),
        code => read(code).map(Some).ok_or(()),
    }
}

pub fn describe(session: &Session, request: describe_acls::Request) -> describe_acls::Response {
    let r = request;
    let what = (r.resource_type_filter, r.resource_name_filter, r.pattern_type_filter);
    let filter = filter(what, (r.principal_filter, r.host_filter, r.operation, r.permission_type));
    let found = match filter.and_then(|filter| acls::list(session.caller(), filter.as_ref())) {
        Ok(found) => found,
        Err(error) => {
            let (error_code, error_message) = (errors::cluster(&error), message(&error));
            return describe_acls::Response { error_code, error_message, ..Default::default() };
        }
    };
    let mut resources: BTreeMap<(ResourceKind, Pattern, String), Vec<describe_acls::Acl>> = BTreeMap::new();
    for acl in found {
        resources.entry((acl.resource, acl.pattern, acl.name.clone())).or_default().push(describe_acls::Acl {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation as i8,
            permission_type: acl.permission as i8,
        });
    }
    let resources = resources.into_iter().map(|((resource, pattern, resource_name), acls)| describe_acls::Resource {
        resource_type: resource as i8,
        resource_name,
        pattern_type: pattern as i8,
        acls,
    });
    describe_acls::Response { error_message: None, resources: resources.collect(), ..Default::default() }
}

/// `what` names the field.
fn required<T: Wire<Proto = u32>>(code: i8, what: &str) -> Result<T, ErrorInfo> {
    read(code)
        .ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, format!("invalid ACL: unsupported {what} {code}")))
}

pub async fn create(session: &Session, request: create_acls::Request) -> create_acls::Response {
    let creations = request.creations.into_iter().map(|c| {
        Ok(Acl {
            resource: required(c.resource_type, "resource type")?,
            pattern: required(c.resource_pattern_type, "pattern type")?,
            name: c.resource_name,
            principal: c.principal,
            host: c.host,
            operation: required(c.operation, "operation")?,
            permission: required(c.permission_type, "permission type")?,
        })
    });
    let replies = acls::create_each(session.caller(), creations.collect()).await;
    let results = replies.into_iter().map(|reply| create_acls::Created {
        error_code: reply.as_ref().err().map_or(code::NONE, errors::cluster),
        error_message: reply.as_ref().err().and_then(message),
    });
    create_acls::Response { throttle_time_ms: 0, results: results.collect() }
}

pub async fn delete(session: &Session, request: delete_acls::Request) -> delete_acls::Response {
    let filters = request.filters.into_iter().map(|f| {
        let what = (f.resource_type_filter, f.resource_name_filter, f.pattern_type_filter);
        let filter = filter(what, (f.principal_filter, f.host_filter, f.operation, f.permission_type))?;
        filter.ok_or_else(|| {
            ErrorInfo::new(ErrorCode::InvalidRequest, "invalid ACL filter: unsupported type or operation")
        })
    });
    let replies = acls::delete(session.caller(), filters.collect()).await;
    let filter_results = replies.into_iter().map(|reply| match reply {
        Ok(deleted) => delete_acls::Deleted {
            error_message: None,
            matching_acls: deleted.iter().map(|acl| matching(acl)).collect(),
            ..Default::default()
        },
        Err(error) => {
            let (error_code, error_message) = (errors::cluster(&error), message(&error));
            delete_acls::Deleted { error_code, error_message, matching_acls: Vec::new() }
        }
    });
    delete_acls::Response { throttle_time_ms: 0, filter_results: filter_results.collect() }
}

fn matching(acl: &Acl) -> delete_acls::Matching {
    delete_acls::Matching {
        error_code: code::NONE,
        error_message: None,
        resource_type: acl.resource as i8,
        resource_name: bounded(acl.name.as_str()),
        pattern_type: acl.pattern as i8,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    }
}
