//! Metadata commands as text for the audit log. The text never contains any part of a credential.

use esker_metadata_core::deletion::RECORDS_UNDELETE_MS;
use esker_metadata_core::mirror::MirrorState;
use esker_metadata_core::rights::{Acl, AclFilter, Pattern, Permission};
use esker_metadata_core::trash::{PROTECTION, UNDELETE_MS};
use esker_metadata_core::{AlterQuota, AlterUser, CLUSTER_WIDE, Command, NodeRef, QuotaFor, Setting, State};
use esker_types::{PartitionId, TopicId};

pub enum Change {
    /// Of users, ACLs or quotas.
    Security(String),
    Operation(String),
}

/// None: the command only validates.
pub fn describe(state: &State, command: &Command) -> Option<Change> {
    let draining = |draining| if draining { "drain" } else { "cancel the drain of" };
    Some(Change::Operation(match command {
        Command::CreateAcl(c) => return Some(Change::Security(rule(&c.acl))),
        Command::DeleteAcls(c) => return Some(Change::Security(deletion(&c.filter))),
        Command::AlterUser(c) => return Some(Change::Security(user(c))),
        Command::AlterQuota(c) => return (!c.validate_only).then(|| Change::Security(quota(c))),
        Command::CreateTopic(c) if c.validate_only => return None,
        Command::AlterTopic(c) if c.validate_only => return None,
        Command::AddPartitions(c) if c.validate_only => return None,
        Command::AlterGroup(c) if c.validate_only => return None,
        Command::AlterBroker(c) if c.validate_only => return None,
        Command::CreateTopic(c) => format!("create topic {}{}", c.name, configs(&c.settings)),
        Command::AlterTopic(c) => format!("alter topic {}{}", topic(state, c.topic), configs(&c.settings)),
        Command::AddPartitions(c) => format!("grow topic {} to {} partitions", topic(state, c.topic), c.total),
        Command::DeleteTopic(c) => format!("delete topic {}", topic(state, c.topic)),
        Command::TrashTopic(c) => format!("delete topic {}", topic(state, c.topic)),
        Command::UndeleteTopic(c) => format!("undelete topic {} ({}) as {}", topic(state, c.topic), c.topic, c.name),
        Command::PurgeTopic(c) => format!("purge topic {} ({})", topic(state, c.topic), c.topic),
        Command::UndeleteRecords(c) => format!("undelete records of topic {}", topic(state, c.topic)),
        Command::AcknowledgeDeletions(c) => format!("acknowledge the deletions of topic {}", topic(state, c.topic)),
        Command::CreateMirror(c) => {
            format!(
                "create topic {} as a mirror of cluster {:?}{}",
                c.topic.name,
                c.source.cluster,
                configs(&c.topic.settings)
            )
        }
        Command::SetMirror(c) if c.validate_only => return None,
        Command::SetMirror(c) => {
            let each = c.changes.iter().map(|c| {
                let archive = c.archive.map(|archive| format!(" (keep-history={archive})")).unwrap_or_default();
                format!("{} to {}{archive}", topic(state, c.topic), MirrorState::name(c.to))
            });
            format!("set the mirror state of {}", each.collect::<Vec<_>>().join(", "))
        }
        Command::AlterGroup(c) => format!("alter group {}{}", c.name, configs(&c.settings)),
        Command::AlterBroker(c) if c.gateway == CLUSTER_WIDE => format!("alter all gateways{}", configs(&c.settings)),
        Command::AlterBroker(c) => {
            format!("alter {}{}", node(state, NodeRef::Gateway(c.gateway)), configs(&c.settings))
        }
        Command::DrainGateway(c) => format!("{} {}", draining(c.draining), node(state, NodeRef::Gateway(c.gateway))),
        Command::DrainBookie(c) => format!("{} {}", draining(c.draining), node(state, NodeRef::Bookie(c.bookie))),
        Command::LoseBookie(c) => format!("declare the disk of {} lost", node(state, NodeRef::Bookie(c.bookie))),
        Command::ForgetNode(c) => format!("forget {}", node(state, c.node)),
        Command::FinalizeVersion(c) => format!("finalize cluster.version {}", c.version),
        Command::SetRecoveryPoint(c) => format!("set the recovery point's maximum age to {} ms", c.max_age_ms),
        Command::DataLoss(c) => {
            format!("declare offsets {} to {} of {} lost", c.from, c.to, partition(state, c.partition))
        }
        // Only the variant's name: its fields might hold a secret.
        other => format!("{other:?}").chars().take_while(char::is_ascii_alphanumeric).collect(),
    }))
}

/// Whether the command deletes or restores a topic, or changes how long records are kept. Such a change is also a cluster event,
/// because a cluster without access control has no audit log.
pub fn affects_retention(command: &Command) -> bool {
    let is_retention = |Setting { name, .. }: &Setting| {
        name.contains("retention")
            || ["cleanup.policy", PROTECTION, UNDELETE_MS, RECORDS_UNDELETE_MS].contains(&name.as_str())
    };
    match command {
        Command::DeleteTopic(_) | Command::TrashTopic(_) | Command::UndeleteTopic(_) | Command::PurgeTopic(_) => true,
        Command::UndeleteRecords(_) | Command::AcknowledgeDeletions(_) => true,
        Command::AlterTopic(c) => c.settings.iter().any(is_retention),
        Command::AlterBroker(c) => c.settings.iter().any(is_retention),
        _ => false,
    }
}

fn topic(state: &State, id: TopicId) -> String {
    state.topic(id).map_or_else(|| id.to_string(), |topic| topic.name.clone())
}

/// As `topic/index`.
pub fn partition(state: &State, id: PartitionId) -> String {
    state.partition(id).map_or_else(|| format!("partition {id}"), |p| format!("{}/{}", topic(state, p.topic), p.index))
}

fn node(state: &State, node: NodeRef) -> String {
    match node {
        NodeRef::Gateway(id) => format!("gateway {}", state.gateway(id).map_or("?", |gateway| &gateway.name)),
        NodeRef::Bookie(id) => format!("bookie {}", state.bookie(id).map_or("?", |bookie| &bookie.name)),
    }
}

fn configs(settings: &[Setting]) -> String {
    let each = settings.iter().map(|s| format!(" {}={}", s.name, s.value.as_deref().unwrap_or("(default)")));
    each.collect()
}

fn rule(acl: &Acl) -> String {
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let more = if acl.pattern == Pattern::Prefixed { "*" } else { "" };
    let Acl { principal, host, operation, resource, name, .. } = acl;
    format!("{permission} {principal} from {host}: {operation:?} {resource:?} {name}{more}")
}

fn deletion(filter: &AclFilter) -> String {
    let parts = [
        filter.principal.clone(),
        filter.host.as_ref().map(|host| format!("from {host}")),
        filter.operation.map(|operation| format!("{operation:?}")),
        filter.resource.map(|resource| format!("{resource:?}")),
        filter.name.clone(),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    format!("ACLs deleted: {}", if parts.is_empty() { "all".to_owned() } else { parts.join(" ") })
}

fn user(c: &AlterUser) -> String {
    let parts = [
        c.delete.then(|| "deleted".to_owned()),
        (!c.credentials.is_empty()).then(|| "new password".to_owned()),
        (!c.without.is_empty()).then(|| "password removed".to_owned()),
        c.admin.map(|is| format!("admin {is}")),
        c.disabled.map(|is| format!("disabled {is}")),
        c.tenant.as_ref().map(|tenant| format!("tenant {tenant:?}")),
        c.groups.as_ref().map(|groups| format!("groups {}", groups.names.join(","))),
        c.log_out.then(|| "logged out".to_owned()),
    ];
    format!("user {}: {}", c.name, parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

fn quota(c: &AlterQuota) -> String {
    let QuotaFor { user, client, address, tenant } = &c.whom;
    let whom = [("user", user), ("client", client), ("address", address), ("tenant", tenant)];
    let name = |name: &String| if name.is_empty() { "all others".to_owned() } else { name.clone() };
    let whom = whom.into_iter().filter_map(|(kind, of)| Some(format!("{kind} {}", name(of.as_ref()?))));
    let values = c.values.iter().map(|value| match value.rate {
        Some(rate) => format!("{:?} {}", value.kind, rate.get()),
        None => format!("{:?} none", value.kind),
    });
    format!("quota of {}: {}", whom.collect::<Vec<_>>().join(", "), values.collect::<Vec<_>>().join(", "))
}
