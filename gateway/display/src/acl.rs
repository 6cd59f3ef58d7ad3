//! ACLs as users write them, for the console and the CLI. The numbers are Kafka's.

use esker_client::native::AclInfo;

pub const RESOURCES: [(&str, u32); 4] = [("topic", 2), ("group", 3), ("cluster", 4), ("transaction", 5)];
pub const OPERATIONS: [(&str, u32); 11] = [
    ("all", 2),
    ("read", 3),
    ("write", 4),
    ("create", 5),
    ("delete", 6),
    ("alter", 7),
    ("describe", 8),
    ("cluster-action", 9),
    ("describe-configs", 10),
    ("alter-configs", 11),
    ("idempotent-write", 12),
];
pub const DENY: u32 = 2;
pub const ALLOW: u32 = 3;
const CLUSTER: &str = "kafka-cluster";
const LITERAL: u32 = 3;
const PREFIXED: u32 = 4;

/// The number of a name in [`RESOURCES`] or [`OPERATIONS`].
///
/// # Errors
/// Lists the known names.
pub fn number(known: &[(&str, u32)], text: &str, what: &str) -> Result<u32, String> {
    let found = known.iter().find(|(name, _)| *name == text).map(|(_, number)| *number);
    let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
    found.ok_or_else(|| format!("unknown {what} {text:?}; expected one of {}", names.join(", ")))
}

pub fn named(known: &[(&str, u32)], number: u32) -> String {
    let found = known.iter().find(|(_, known)| *known == number);
    found.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
}

/// Parses `topic:orders`, `topic:ord*` or `cluster` into type, pattern and name. The name `*` matches all.
///
/// # Errors
/// Says how to write it.
pub fn resource(text: &str) -> Result<(u32, u32, String), String> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let resource = number(&RESOURCES, kind, "kind of resource")?;
    match name.strip_suffix('*') {
        _ if kind == "cluster" && name.is_empty() => Ok((resource, LITERAL, CLUSTER.to_owned())),
        _ if name.is_empty() || kind == "cluster" => {
            Err(format!("invalid resource {text:?}: expected TYPE:NAME, such as topic:orders, or cluster"))
        }
        Some(prefix) if !prefix.is_empty() => Ok((resource, PREFIXED, prefix.to_owned())),
        _ => Ok((resource, LITERAL, name.to_owned())),
    }
}

/// An ACL's resource, as [`resource`] parses it.
pub fn spell(acl: &AclInfo) -> String {
    match named(&RESOURCES, acl.resource).as_str() {
        "cluster" => "cluster".to_owned(),
        kind => format!("{kind}:{}{}", acl.name, if acl.pattern == PREFIXED { "*" } else { "" }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_read_as_they_are_shown() {
        for text in ["topic:orders", "topic:ord*", "topic:*", "group:a:b", "transaction:x", "cluster"] {
            let (resource, pattern, name) = resource(text).expect("valid");
            assert_eq!(spell(&AclInfo { resource, pattern, name, ..AclInfo::default() }), text);
        }
        for wrong in ["orders", "topic", "topic:", "cluster:x", "user:ann"] {
            assert!(resource(wrong).is_err(), "{wrong}");
        }
    }
}
