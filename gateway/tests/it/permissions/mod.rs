//! The ACLs of every Kafka API, native call and console route. Each row names the permissions that Kafka requires.
//! Its request must succeed with exactly those, and must be denied when one is missing, even if the client has every
//! other permission.

/// A struct literal whose remaining fields have their defaults.
macro_rules! new {
    ($($path:ident)::+ $(; $($field:ident: $value:expr),*)?) => {{
        #[allow(clippy::needless_update, reason = "some uses set every field")]
        let value = $($path)::+ { $($($field: $value,)*)? ..Default::default() };
        value
    }};
}

mod console;
mod fixture;
pub mod kafka;
mod kafka_groups;
mod kafka_rows;
mod kafka_topics;
mod native;

use esker_metadata_core::rights::{Operation, ResourceKind};

use self::fixture::{Cluster, Fixture, Setup};

/// An operation on the fixture's resource of that type.
type Permission = (Operation, ResourceKind);

const OPERATIONS: [Operation; 10] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];
const KINDS: [ResourceKind; 4] =
    [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId, ResourceKind::Cluster];

struct Row<R> {
    /// Terms separated by spaces, all required. Each is `Operation:ResourceType`, or alternatives separated by `|`.
    needs: &'static str,
    setup: Setup,
    request: fn(&Fixture) -> R,
    /// For a response that is filtered instead of denied: the text that it contains only with the permissions.
    shows: Option<fn(&Fixture) -> String>,
    /// The error of an authorized request that this small cluster cannot carry out.
    fails_with: Option<String>,
}

fn row<R>(needs: &'static str, setup: Setup, request: fn(&Fixture) -> R) -> Row<R> {
    Row { needs, setup, request, shows: None, fails_with: None }
}

impl<R> Row<R> {
    fn shows(self, text: fn(&Fixture) -> String) -> Self {
        Self { shows: Some(text), ..self }
    }

    fn fails_with(self, error: impl std::fmt::Debug) -> Self {
        Self { fails_with: Some(format!("{error:?}")), ..self }
    }
}

struct Reply {
    /// The first error code in the response, as `Debug` prints it.
    error: Option<String>,
    body: String,
}

impl std::fmt::Display for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "error {:?}, {:.300}", self.error, self.body.escape_debug().to_string())
    }
}

trait Protocol {
    type Request;

    /// The API, opcode or route.
    fn name(request: &Self::Request) -> String;
    /// The error for a missing permission on this type of resource.
    fn denial(kind: ResourceKind) -> String;
    async fn send(cluster: &mut Cluster, request: &Self::Request) -> Reply;
}

/// `served`: the names that must each have a row.
async fn check<P: Protocol>(cluster: &mut Cluster, rows: Vec<Row<P::Request>>, mut served: Vec<String>) {
    assert!(served.len() > 20, "the list of served requests is incomplete: {served:?}");
    let mut wrong = Vec::new();
    for row in rows {
        let name = P::name(&(row.request)(&Fixture::default()));
        served.retain(|other| *other != name);
        let failures = check_row::<P>(cluster, &row).await;
        wrong.extend(failures.into_iter().map(|failure| format!("{name} [{}] {failure}", row.needs)));
    }
    wrong.extend(served.into_iter().map(|name| format!("{name} has no row in the table")));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

async fn check_row<P: Protocol>(cluster: &mut Cluster, row: &Row<P::Request>) -> Vec<String> {
    let terms: Vec<Vec<Permission>> =
        row.needs.split_whitespace().map(|term| term.split('|').map(parse).collect()).collect();
    let others = |skipped: usize| -> Vec<Permission> {
        terms.iter().enumerate().filter(|(index, _)| *index != skipped).map(|(_, term)| term[0]).collect()
    };
    let mut wrong = Vec::new();
    let mut fixture = cluster.prepare(row.setup).await;
    let mut attempts = Vec::new();
    for (index, term) in terms.iter().enumerate() {
        let all = KINDS.into_iter().flat_map(|kind| OPERATIONS.map(|operation| (operation, kind)));
        let unrelated = all.filter(|granted| !term.iter().any(|needed| implies(*granted, *needed)));
        attempts.extend([(term[0], others(index)), (term[0], unrelated.collect())]);
    }
    for (missing, granted) in attempts {
        cluster.grant(&fixture, &granted).await;
        let reply = P::send(cluster, &(row.request)(&fixture)).await;
        let is_filtered = row.shows.map(|text| !reply.body.contains(&text(&fixture)));
        let is_denied = reply.error == Some(P::denial(missing.1));
        if !is_filtered.map_or(is_denied, |is_filtered| is_filtered && (is_denied || reply.error.is_none())) {
            wrong.push(format!("is not denied without {missing:?}, given {} others: {reply}", granted.len()));
        }
    }
    // The first success uses the same fixture: a denied request that took effect would make it fail.
    let mut sufficient = vec![others(usize::MAX)];
    for (index, term) in terms.iter().enumerate() {
        sufficient.extend(term[1..].iter().map(|alternative| [others(index), vec![*alternative]].concat()));
    }
    for (index, granted) in sufficient.into_iter().enumerate() {
        if index > 0 {
            fixture = cluster.prepare(row.setup).await;
        }
        cluster.grant(&fixture, &granted).await;
        let reply = P::send(cluster, &(row.request)(&fixture)).await;
        if reply.error != row.fails_with || row.shows.is_some_and(|text| !reply.body.contains(&text(&fixture))) {
            wrong.push(format!("does not succeed with {granted:?}: {reply}"));
        }
    }
    wrong
}

fn parse(text: &str) -> Permission {
    let all = KINDS.into_iter().flat_map(|kind| OPERATIONS.map(|operation| (operation, kind)));
    let mut named = all.filter(|(operation, kind)| format!("{operation:?}:{kind:?}") == text);
    named.next().unwrap_or_else(|| panic!("{text} is not a permission"))
}

/// As in Kafka's StandardAuthorizer.
fn implies(granted: Permission, needed: Permission) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let implied =
        matches!((granted.0, needed.0), (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs));
    granted.1 == needed.1 && (granted.0 == needed.0 || implied)
}
