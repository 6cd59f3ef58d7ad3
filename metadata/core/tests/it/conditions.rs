//! What is told of made-up clusters.

use esker_metadata_core::conditions::{self, Code, Finding, Survey, Tally, Voters};
use esker_metadata_core::*;
use esker_types::*;

use crate::world::{World, bookie, boot, gateway};

fn tally(state: &State) -> Tally {
    Survey::default().step(state, usize::MAX).expect("all of it at once")
}

fn told(state: &State) -> Vec<Finding> {
    tally(state).findings(state)
}

fn of(found: &[Finding], code: Code) -> Vec<(String, String)> {
    found.iter().filter(|f| f.code == code).map(|f| (f.what.clone(), f.next.clone())).collect()
}

fn pair(what: &str, next: &str) -> (String, String) {
    (what.to_owned(), next.to_owned())
}

impl World {
    fn dies(&mut self, name: &str) {
        let bookie = self.state.bookie_by_name(name).and_then(|bookie| bookie.session);
        let gateway = self.state.gateway_by_name(name).and_then(|gateway| gateway.session);
        self.ok(ExpireSession { session: bookie.or(gateway).expect("it lived") });
    }

    fn reports(&mut self, n: u64, read_only: bool) {
        let boot_no = self.state.bookie(BookieId(n)).expect("registered").boot_no;
        let (bookie, instance) = (BookieId(n), crate::world::instance(n));
        let disk = (100, 99);
        self.ok(ReportBookie {
            bookie,
            instance,
            boot_no,
            durable_lsn: 1,
            read_only,
            disk_total: disk.0,
            disk_used: disk.1,
        });
    }
}

#[test]
fn writes_are_blocked_with_fewer_bookies_than_the_ack_quorum_whether_somebody_writes_or_not() {
    for partitions in [0, 4] {
        let mut w = World::new(3, 1, partitions);
        w.dies("b1");
        assert_eq!(of(&told(&w.state), Code::WritesBlocked), []);
        w.dies("b2");
        let blocked = pair("1 of 2 bookies needed", "Start b1 and b2");
        assert_eq!(of(&told(&w.state), Code::WritesBlocked), [blocked], "{partitions} partitions");
        w.ok(RegisterBookie { boot: boot(7), expect_boot_no: 1, ..bookie(2) });
        assert_eq!(of(&told(&w.state), Code::WritesBlocked), []);
    }
    let mut w = World::new(3, 1, 4);
    let all = CreateTopic {
        settings: vec![crate::world::setting("esker.ack.quorum", "3")],
        ..crate::world::topic(2, "u", 1)
    };
    w.ok(all);
    w.reports(3, true);
    let blocked = pair("2 of 3 bookies needed by 1 partition", "Free space on b3, or add a bookie");
    assert_eq!(of(&told(&w.state), Code::WritesBlocked), [blocked]);
    assert_eq!(of(&conditions::nodes(&w.state), Code::DiskFull).len(), 1);
}

#[test]
fn a_cluster_is_not_well_before_it_can_take_a_first_topic() {
    let mut w = World::new(1, 1, 0);
    let registered = |n: u64| {
        pair(&format!("{n} bookies are registered, and a topic's replication factor is 3"), "Start more bookies")
    };
    assert_eq!(conditions::newborn(&w.state).map(|f| (f.what, f.next)), Some(registered(1)));
    w.ok(bookie(2));
    assert_eq!(conditions::newborn(&w.state).map(|f| (f.what, f.next)), Some(registered(2)));
    w.ok(CreateTopic { replication: Some(2), ..crate::world::topic(1, "small", 1) });
    assert_eq!(conditions::newborn(&w.state), None, "its topics want no more than there are");
    let mut w = World::new(3, 1, 0);
    w.dies("b1");
    assert_eq!(conditions::newborn(&w.state), None, "what was there once is missed by others");
}

#[test]
fn partitions_are_ownerless_until_a_living_gateway_has_them() {
    let mut w = World::new(3, 1, 1);
    let next = "Start gateways";
    let none = pair("1 partition not served by any gateway", next);
    assert_eq!(of(&told(&w.state), Code::NoOwner).len(), 1);
    w.assign(1);
    assert_eq!(of(&told(&w.state), Code::NoOwner), []);
    w.dies("g1");
    assert_eq!(of(&told(&w.state), Code::NoOwner), [none]);
}

#[test]
fn the_bookie_with_the_last_copy_is_named_until_the_bucket_or_another_has_one() {
    let mut w = World::new(3, 1, 1);
    w.assign(1);
    w.open();
    let roll = w.roll_of(10, None);
    w.ok(roll);
    assert_eq!(of(&told(&w.state), Code::LastCopy), [], "two are there");
    w.dies("b1");
    let last = pair("only b2 has 1 segment", "Don't stop b2; start the bookies that are down");
    assert_eq!(of(&told(&w.state), Code::LastCopy), [last]);
    w.dies("b2");
    assert_eq!(of(&told(&w.state), Code::LastCopy), [pair("no reachable bookie has 1 segment", "Start b1 and b2")]);
}

#[test]
fn who_was_stopped_in_order_is_not_missed() {
    let mut w = World::new(3, 3, 0);
    assert_eq!(conditions::nodes(&w.state), []);
    w.ok(DrainGateway { gateway: GatewayId(2), draining: true });
    ["g1", "g2", "b3"].into_iter().for_each(|name| w.dies(name));
    let found = conditions::nodes(&w.state);
    let gone: Vec<&str> = found.iter().map(|finding| finding.subject.as_str()).collect();
    assert_eq!(gone, ["b3", "g1"]);
}

#[test]
fn a_count_in_pieces_is_the_same_count() {
    let mut w = World::new(3, 2, 5);
    w.assign(1);
    for _ in 0..4 {
        w.open();
        let roll = w.roll_of(10, None);
        w.ok(roll);
    }
    w.dies("b2");
    let whole = tally(&w.state);
    for rows in 1..12 {
        let mut survey = Survey::default();
        for _round in 0..2 {
            let steps = std::iter::repeat_with(|| survey.step(&w.state, rows)).take(20);
            assert_eq!(steps.flatten().next(), Some(whole.clone()), "{rows} rows at a time");
        }
    }
}

#[test]
fn an_upgrade_is_unfinished_until_all_nodes_and_the_cluster_have_it() {
    let mut w = World::new(1, 1, 0);
    assert_eq!(conditions::versions(&w.state), None);
    w.ok(RegisterGateway { version: VERSION_MAX + 1, ..gateway(2, 2) });
    let two = conditions::versions(&w.state).expect("two versions");
    assert!(two.what.starts_with("some nodes"), "{two:?}");
    w.dies("g1");
    w.dies("b1");
    let due = conditions::versions(&w.state).expect("all that live have it");
    assert!(due.next.contains("finalize"), "{due:?}");
}

#[test]
fn one_voter_to_spare_is_enough() {
    let codes = |all: usize, silent: &[&str]| -> Vec<Code> {
        let silent = silent.iter().map(|name| (*name).to_owned()).collect();
        let voters = Voters { all, silent, ..Voters::default() };
        conditions::voters(&voters).into_iter().map(|finding| finding.code).collect()
    };
    assert_eq!(codes(1, &[]), []);
    assert_eq!(codes(3, &[]), []);
    assert_eq!(codes(3, &["m2"]), [Code::NodeGone, Code::NoSpare]);
    assert_eq!(codes(5, &["m2"]), [Code::NodeGone]);
    assert_eq!(codes(5, &["m2", "m5"]), [Code::NodeGone, Code::NodeGone, Code::NoSpare]);
    let wiped = Voters { all: 3, strangers: vec!["m2".to_owned()], ..Voters::default() };
    let found = conditions::voters(&wiped);
    assert_eq!(found.iter().map(|finding| finding.code).collect::<Vec<_>>(), [Code::NodeGone, Code::NoSpare]);
    assert!(found[0].what.contains("lost its data") && found[0].next.contains("add it again"), "{found:?}");
}

#[test]
fn what_several_nodes_tell_is_told_once_and_the_worst_first() {
    let info = |code: &str, severity: Severity, subject: &str, age_ms: u64, node: &str| ConditionInfo {
        code: code.to_owned(),
        severity: severity as i32,
        subject: subject.to_owned(),
        age_ms,
        node: node.to_owned(),
        ..ConditionInfo::default()
    };
    let told = conditions::merge([
        info("node-gone", Severity::Warn, "b1", 90_000, "m1"),
        info("of-a-newer-version", Severity::Page, "x", 1, "g1"),
        info("quorum-lost", Severity::Page, "metadata", 5_000, "g1"),
        info("quorum-lost", Severity::Page, "metadata", 7_000, "g2"),
        info("quorum-lost", Severity::Page, "metadata", 6_000, "b1"),
        info("writes-blocked", Severity::Page, "cluster", 1, "m1"),
    ]);
    let seen: Vec<_> = told.iter().map(|c| (c.code.as_str(), c.node.as_str())).collect();
    assert_eq!(
        seen,
        [("writes-blocked", "m1"), ("quorum-lost", "g2"), ("of-a-newer-version", "g1"), ("node-gone", "m1")]
    );
}

#[test]
fn the_runbook_has_a_heading_for_each_code() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/docs/RUNBOOKS.md");
    let text = std::fs::read_to_string(path).expect("the runbook");
    let headings: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    // The last one is what Prometheus alone can tell.
    let codes: Vec<&str> = Code::all().map(Code::name).chain(["not-scraped"]).collect();
    assert_eq!(headings, codes, "in the order of the catalogue");
    for section in text.split("\n## ").skip(1) {
        assert!(section.contains("**Impact**"), "{}", section.lines().next().unwrap());
    }
}
