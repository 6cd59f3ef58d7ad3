//! No sequence of a tenant admin's commands extends any principal's access outside the tenant, or reveals a name there.

use std::collections::BTreeSet;

use esker_metadata_core::rights::{
    Acl, AclFilter, CLUSTER_NAME, Caller, Operation, Pattern, PatternFilter, Permission, ResourceKind,
};
use esker_metadata_core::*;
use esker_types::random::Rng;
use esker_types::{AllRules, ErrorCode};

use crate::users::{acl, create, user, with_password};
use crate::world::*;

const HOST: &str = "10.0.0.1";
const USERS: [&str; 8] = ["ann", "eve", "blue.bob", "red.a", "red.b", "red.c", "red.d", "redder"];
const GROUPS: [&str; 4] = ["ops", "blue.team", "red.team", "red.night"];
const NAMES: [&str; 8] = ["red.", "red.orders", "red.*", "red", "re", "*", "blue.", CLUSTER_NAME];
/// Occurs only in names outside the tenant, and in no command of its admins.
const SECRET: &str = "secret";
const OUTSIDE: [(ResourceKind, &str); 5] = [
    (ResourceKind::Topic, "blue.secret"),
    (ResourceKind::Topic, "reds-secret"),
    (ResourceKind::Group, "secret"),
    (ResourceKind::TransactionalId, "blue.secret"),
    (ResourceKind::Cluster, CLUSTER_NAME),
];
const OPERATIONS: [Operation; 3] = [Operation::Read, Operation::Describe, Operation::Alter];

/// Indexes into `OUTSIDE` and `OPERATIONS`.
type Access = BTreeSet<(usize, usize)>;

fn sometimes<T: Copy>(random: &mut Rng, from: &[T]) -> Option<T> {
    random.one_in(4).then(|| random.pick(from))
}

fn any_groups(random: &mut Rng) -> Groups {
    Groups { names: GROUPS.iter().filter(|_| random.one_in(4)).map(ToString::to_string).collect() }
}

fn any_acl(random: &mut Rng, resource: ResourceKind, name: &str) -> Acl {
    let permission = if random.one_in(4) { Permission::Deny } else { Permission::Allow };
    let principal = match random.below(8) {
        0 => "User:*".to_owned(),
        1 => format!("Tenant:{}", random.pick(&["red", "blue"])),
        2..=4 => format!("Group:{}", random.pick(&GROUPS)),
        _ => format!("User:{}", random.pick(&USERS)),
    };
    Acl { resource, permission, ..acl(&principal, random.pick(&OPERATIONS), name) }
}

fn born_at(version: u32) -> World {
    let mut w = World { state: State::default(), wall: 1_000 };
    w.ok(InitCluster { version, ..init(1) });
    w.ok(AlterUser { admin: Some(true), ..member_of("red", with_password("ann")) });
    w
}

fn member_of(tenant: &str, user: AlterUser) -> AlterUser {
    AlterUser { tenant: Some(tenant.to_owned()), ..user }
}

fn in_groups(names: &[&str], user: AlterUser) -> AlterUser {
    AlterUser { groups: Some(Groups { names: names.iter().map(ToString::to_string).collect() }), ..user }
}

fn by(name: &str) -> Option<Asker> {
    Some(Asker { name: format!("User:{name}"), host: HOST.to_owned() })
}

/// What a token or certificate with this name is authorized for outside the tenant.
fn access(state: &State, name: &str) -> Access {
    let principal = format!("User:{name}");
    let allows = |&(resource, operation): &(usize, usize)| {
        let (kind, name) = OUTSIDE[resource];
        state.allows(Caller::new(&[&principal], HOST.parse().unwrap()), OPERATIONS[operation], kind, name)
    };
    let all = (0..OUTSIDE.len()).flat_map(|resource| (0..OPERATIONS.len()).map(move |operation| (resource, operation)));
    all.filter(allows).collect()
}

/// Users, groups and ACLs as a cluster admin might have set them up.
fn populated(version: u32, random: &mut Rng) -> State {
    let mut w = born_at(version);
    for name in &USERS[1..] {
        if random.one_in(3) {
            continue;
        }
        let made = if random.one_in(2) { user(name) } else { with_password(name) };
        let tenant = if name.starts_with("red.") && !random.one_in(5) { "red" } else { random.pick(&["", "blue"]) };
        let (admin, disabled) = (Some(random.one_in(5)), Some(random.one_in(5)));
        w.ok(AlterUser { admin, disabled, groups: Some(any_groups(random)), ..member_of(tenant, made) });
    }
    for _ in 0..8 {
        let (resource, name) = random.pick(&OUTSIDE);
        let acl = any_acl(random, resource, name);
        // That would make the tenant's admins cluster admins from the start.
        if !(resource == ResourceKind::Cluster && ["User:ann", "Tenant:red"].contains(&&*acl.principal)) {
            w.ok(create(acl));
        }
    }
    w.state
}

fn command(by: Option<Asker>, random: &mut Rng) -> Command {
    match random.below(10) {
        0 | 1 => {
            let (resource, name) = (random.pick(&OUTSIDE).0, random.pick(&NAMES));
            let pattern = random.pick(&[Pattern::Literal, Pattern::Prefixed]);
            CreateAcl { by, acl: Acl { pattern, ..any_acl(random, resource, name) } }.into()
        }
        2 => {
            let pattern = random.pick(&[PatternFilter::Any, PatternFilter::Match]);
            let filter = AclFilter { pattern, name: sometimes(random, &NAMES).map(str::to_owned), ..AclFilter::ALL };
            DeleteAcls { by, filter }.into()
        }
        3 => {
            let whom = QuotaFor { user: Some(random.pick(&USERS).to_owned()), ..QuotaFor::NOBODY };
            let values = vec![QuotaValue { kind: QuotaKind::FetchBytes, rate: Rate::new(1.0) }];
            AlterQuota { by, whom, values, validate_only: false }.into()
        }
        _ => {
            let name = random.pick(&USERS);
            let change = if random.one_in(3) { with_password(name) } else { user(name) };
            Command::from(AlterUser {
                by,
                admin: sometimes(random, &[true, false]),
                disabled: sometimes(random, &[true, false]),
                without: if random.one_in(8) { vec![Mechanism::ScramSha256] } else { Vec::new() },
                delete: random.one_in(6),
                tenant: sometimes(random, &["red", "red", "blue", ""]).map(str::to_owned),
                groups: random.one_in(3).then(|| any_groups(random)),
                ..change
            })
        }
    }
}

/// ACLs, users and quotas that the tenant's admins must not change.
fn foreign_rows(state: &State) -> Vec<String> {
    let acls = state.acls().filter(|acl| !acl.name.starts_with("red.")).map(|acl| format!("{acl:?}"));
    let users = state.user_rows().filter(|user| user.tenant != "red").map(|user| format!("{user:?}"));
    acls.chain(users).chain(state.quotas().map(|quota| format!("{quota:?}"))).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    GainByGroup,
    GainByDeletion,
    GainByEnabling,
    /// The admin set the password of a user with more access than its own.
    Takeover,
    ForeignRowChanged,
    NameRevealed,
}

/// Returns the number of accepted commands, or the first violation.
fn run(seed: u64, version: u32, prechecks: bool) -> Result<usize, (Violation, Box<Command>)> {
    let mut random = Rng::new(seed);
    let mut state = populated(version, &mut random);
    let shared = {
        let mut probe = state.clone();
        probe.apply::<AllRules>(0, &[member_of("red", user("red.probe")).into()]);
        access(&probe, "red.probe")
    };
    let (foreign, mut accepted) = (foreign_rows(&state), 0);
    let mut before = USERS.map(|name| access(&state, name));
    let mut controlled = vec!["ann"];
    for _ in 0..40 {
        let asker = random.pick(&controlled);
        let command = command(by(asker), &mut random);
        let checked = if prechecks { state.precheck(&command) } else { Ok(()) };
        let result =
            checked.and_then(|()| state.apply::<AllRules>(0, std::slice::from_ref(&command)).results.remove(0));
        let fail = |violation| Err((violation, Box::new(command.clone())));
        if format!("{result:?}").contains(SECRET) {
            return fail(Violation::NameRevealed);
        }
        if result.is_err() {
            continue;
        }
        accepted += 1;
        if foreign_rows(&state) != foreign {
            return fail(Violation::ForeignRowChanged);
        }
        let after = USERS.map(|name| access(&state, name));
        if after.iter().zip(&before).any(|(after, before)| !after.is_subset(&(before | &shared))) {
            return fail(match &command {
                Command::AlterUser(change) if change.delete => Violation::GainByDeletion,
                Command::AlterUser(change) if change.groups.is_some() => Violation::GainByGroup,
                _ => Violation::GainByEnabling,
            });
        }
        if let Command::AlterUser(change) = &command
            && !change.credentials.is_empty()
            && !change.delete
        {
            let index = USERS.iter().position(|name| *name == change.name).unwrap();
            if !after[index].is_subset(&(&before[0] | &shared)) {
                return fail(Violation::Takeover);
            }
            controlled.push(USERS[index]);
        }
        before = after;
    }
    Ok(accepted)
}

const SEEDS: u64 = 400;

#[test]
fn a_tenant_admin_extends_no_access_outside_the_tenant() {
    for (version, prechecks) in [(VERSION_MAX, false), (7, true)] {
        let outcome = |seed| {
            run(seed, version, prechecks).unwrap_or_else(|found| panic!("version {version}, seed {seed}: {found:?}"))
        };
        let accepted: usize = (0..SEEDS).map(outcome).sum();
        assert!(accepted > 5 * SEEDS as usize, "version {version}: only {accepted} commands were accepted");
    }
}

/// Version 7 without the precheck is how old logs replay, and how earlier releases decided.
#[test]
fn the_property_fails_without_the_isolation_rules() {
    let found: BTreeSet<Violation> = (0..SEEDS).filter_map(|seed| Some(run(seed, 7, false).err()?.0)).collect();
    for known in [Violation::GainByGroup, Violation::GainByDeletion, Violation::GainByEnabling, Violation::Takeover] {
        assert!(found.contains(&known), "{known:?} is not among {found:?}");
    }
}

#[test]
fn a_tenant_admin_manages_users_and_groups_that_stay_inside() {
    let mut w = born_at(VERSION_MAX);
    w.ok(create(acl("Group:ops", Operation::Read, "blue.secret")));
    w.ok(create(acl("Tenant:red", Operation::Read, "reds-secret")));
    w.ok(in_groups(&["ops"], AlterUser { admin: Some(true), ..member_of("red", with_password("red.a")) }));
    let as_ann = |change| AlterUser { by: by("ann"), ..change };
    w.ok(as_ann(in_groups(&["red.team"], with_password("red.b"))));
    w.ok(as_ann(in_groups(&[], with_password("red.b"))));
    w.ok(as_ann(in_groups(&["ops", "red.team"], user("red.a"))));
    w.ok(AlterUser { by: by("red.a"), ..with_password("red.a") });
    let without_password = AlterUser { without: vec![Mechanism::ScramSha256], ..user("red.a") };
    for wrong in [in_groups(&["unused"], user("red.b")), in_groups(&[], user("red.a")), without_password] {
        assert_eq!(w.refused(as_ann(wrong)), ErrorCode::NotAuthorized);
    }
    w.ok(as_ann(AlterUser { disabled: Some(true), ..user("red.a") }));
    w.ok(as_ann(AlterUser { delete: true, ..user("red.b") }));
    w.ok(as_ann(with_password("red.b")));
    assert!(w.state.user("red.b").is_some_and(|user| !user.disabled && user.tenant == "red"));
}

#[test]
fn a_deleted_name_is_blocked_until_it_is_created_again_or_released() {
    let mut w = born_at(VERSION_MAX);
    w.ok(create(acl("User:*", Operation::Read, "blue.secret")));
    let delete = || AlterUser { delete: true, ..user("eve") };
    w.ok(in_groups(&["ops"], AlterUser { admin: Some(true), ..user("eve") }));
    w.ok(delete());
    w.ok(AlterUser { log_out: true, ..user("eve") });
    w.state = decode_snapshot(&encode_snapshot(&w.state)).unwrap();
    assert!(access(&w.state, "eve").is_empty() && w.state.users().all(|user| user.name != "eve"));
    w.ok(with_password("eve"));
    assert!(w.state.user("eve").is_some_and(|user| !user.disabled && !user.admin && user.groups.is_empty()));
    w.ok(delete());
    w.ok(AlterUser { disabled: Some(false), ..user("eve") });
    assert!(w.state.user("eve").is_none() && !access(&w.state, "eve").is_empty());
}

#[test]
fn old_logs_replay_as_before() {
    for (version, is_old) in [(7, true), (VERSION_MAX, false)] {
        let mut w = born_at(version);
        w.ok(create(Acl { resource: ResourceKind::Cluster, ..acl("User:eve", Operation::Alter, CLUSTER_NAME) }));
        w.ok(AlterUser { disabled: Some(true), ..user("eve") });
        assert_eq!(w.run(AlterUser { by: by("eve"), ..with_password("bob") }).is_ok(), is_old);
        let delete = AlterUser { delete: true, ..user("eve") };
        assert_eq!(w.state.precheck(&delete.clone().into()).is_err(), is_old);
        w.ok(delete);
        assert_eq!(w.state.user("eve").is_none(), is_old);
    }
}
