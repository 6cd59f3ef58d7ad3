use esker_types::testing::without;
use esker_types::{Rule, Time};
use esker_wire::batch::{BatchBuilder, Compression, Record};

use super::desk::{Desk, WALL, header, headers};
use crate::machine::Machine;
use crate::queue::timer::{self, ATTEMPTS, CANCELS, CONFIRMS, DELAY, DELIVER_AT, PREPARED};
use crate::queue::*;

fn desk(change: impl FnOnce(&mut TimerSettings), limits: Limits) -> Desk {
    let mut settings = TimerSettings::new("orders", "due");
    change(&mut settings);
    Desk::new(Config { timers: Some(settings), ..Config::default() }, limits)
}

fn values(records: &[Record]) -> Vec<&str> {
    records.iter().map(|record| std::str::from_utf8(record.value.as_deref().unwrap_or_default()).unwrap()).collect()
}

#[test]
fn a_timer_fires_at_its_time_unless_it_is_cancelled_or_replaced() {
    let mut desk = desk(|_| {}, Limits::default());
    desk.produce([
        (Some("k"), "first", headers(&[(DELAY, "500"), ("trace", "7")])),
        (None, "cancelled", headers(&[(DELAY, "500")])),
        (None, "replaced", headers(&[(DELAY, "500")])),
        (None, "now", Vec::new()),
    ]);
    desk.produce([(None, "", headers(&[(CANCELS, "1")])), (None, "new", headers(&[(CANCELS, "2"), (DELAY, "900")]))]);
    desk.sleep(499);
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), ["now"]);
    assert_eq!((desk.status().reason, desk.floor()), (Reason::DueAt { offset: 0, at_ms: WALL + 500 }, 0));
    desk.sleep(1);
    let first = desk.forwarded(Purpose::Timer);
    assert_eq!(
        (values(&first), &first[0].headers, first[0].timestamp_ms),
        (vec!["first"], &headers(&[("trace", "7")]), WALL + 500)
    );
    desk.reload();
    desk.sleep(10_000);
    assert_eq!((values(&desk.forwarded(Purpose::Timer)), desk.floor()), (vec!["new"], 6));
}

#[test]
fn a_prepared_record_is_checked_until_it_is_decided_or_dead() {
    let mut desk =
        desk(|settings| (settings.check_topic, settings.checks) = (Some("checks".into()), 2), Limits::default());
    desk.produce(["confirmed", "undecided"].map(|value| (None, value, headers(&[(PREPARED, "")]))));
    desk.sleep(60_000);
    let checks = desk.forwarded(Purpose::Check);
    assert_eq!(values(&checks), ["confirmed", "undecided"]);
    let named = [timer::CHECK_TOPIC, timer::CHECK_PARTITION, timer::CHECK_OFFSET, timer::CHECK_COUNT];
    assert_eq!(named.map(|name| header(&checks[1], name).unwrap()), ["orders", "2", "1", "1"]);
    desk.produce([(None, "", headers(&[(CONFIRMS, "0")]))]);
    desk.sleep(600_000);
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), ["confirmed"]);
    assert_eq!(values(&desk.forwarded(Purpose::Check)), ["undecided"]);
    assert_eq!(header(&desk.forwarded(Purpose::DeadLetter)[0], "esker.dead.cause"), Some("undecided"));
}

#[test]
fn a_retry_topic_counts_attempts_and_ends_in_a_dead_letter() {
    let mut desk = desk(|settings| settings.delays_ms = vec![1_000, 60_000], Limits::default());
    let mut carried = Vec::new();
    for (delay, attempts) in [(1_000, "1"), (60_000, "2")] {
        desk.produce([(None, "failed", carried)]);
        desk.sleep(delay - 1);
        assert!(desk.forwarded(Purpose::Timer).is_empty());
        desk.sleep(1);
        carried = desk.forwarded(Purpose::Timer).remove(0).headers;
        assert_eq!(carried, headers(&[(ATTEMPTS, attempts)]));
    }
    desk.produce([(None, "failed", carried)]);
    assert_eq!(header(&desk.forwarded(Purpose::DeadLetter)[0], "esker.dead.cause"), Some("delivery-limit"));
}

#[test]
fn a_retry_is_not_early_if_the_age_clock_catches_up() {
    let mut desk = desk(|settings| settings.delays_ms = vec![6_000], Limits::default());
    desk.machine.tick(Time::ZERO, WALL, WALL - 23);
    desk.produce([(None, "failed", Vec::new())]);
    assert_eq!(desk.status().reason.to_string(), "offset 0 is due at 2023-11-14 22:13:26 UTC");
    desk.machine.tick(Time::ZERO, WALL, WALL);
    desk.produce([(None, "failed", Vec::new())]);
    desk.sleep(5_999);
    assert!(desk.forwarded(Purpose::Timer).is_empty());
    desk.sleep(1);
    assert_eq!(desk.forwarded(Purpose::Timer).len(), 2);
}

#[test]
fn only_due_work_is_pending_and_it_has_a_cause() {
    let mut desk = desk(|settings| settings.check_topic = Some("checks".into()), Limits::default());
    let target = std::mem::replace(&mut desk.target, Err("it is gone".to_owned()));
    desk.produce([(None, "", headers(&[(DELAY, "500")])), (None, "", headers(&[(PREPARED, "")]))]);
    assert_eq!(desk.status().pending, []);
    desk.produce([(None, "", headers(&[(DELAY, "soon")]))]);
    desk.sleep(60_000);
    let pending = desk.status().pending;
    assert_eq!(pending.iter().map(|one| one.work).collect::<Vec<_>>(), ["dead letters", "due timers", "check-backs"]);
    assert!(pending.iter().all(|one| one.reason.to_string().ends_with("it is gone")), "{pending:?}");
    desk.target = target;
    desk.sleep(2_000);
    assert_eq!(desk.status().pending, []);

    desk.produce([(None, "", headers(&[(DELAY, "500")]))]);
    desk.bounds.high_watermark += 1;
    desk.sleep(500);
    assert_eq!(desk.status().pending[0].reason, Reason::OpenTransaction { offset: 4 });
}

#[test]
fn bad_headers_are_refused_at_produce_and_dead_lettered_if_stored() {
    let mut desk = desk(|_| {}, Limits::default());
    for (pairs, expected) in [
        (&[(DELAY, "5s")][..], "header esker.delay.ms is \"5s\"; expected a non-negative integer as decimal text"),
        (&[(DELIVER_AT, "-1")], "header esker.deliver.at is \"-1\""),
        (&[(DELAY, "1"), (DELIVER_AT, "1")], "cannot have both"),
        (&[(CONFIRMS, "0"), (CANCELS, "0")], "cannot be combined"),
        (&[(PREPARED, "no")], "expected true, false or an empty value"),
    ] {
        let mut builder = BatchBuilder::new(Compression::None, 64);
        builder.push(WALL, None, None, &headers(pairs));
        assert!(timer::check(&builder.build(None)).unwrap_err().contains(expected));
        desk.produce([(None, "kept", headers(pairs))]);
        let letters = desk.forwarded(Purpose::DeadLetter);
        assert!(
            values(&letters) == ["kept"] && header(&letters[0], "__dlq.errors.message").unwrap().contains(expected)
        );
    }
}

#[test]
fn a_timer_that_its_target_cannot_take_is_a_dead_letter() {
    let mut desk = desk(|_| {}, Limits::default());
    let target = desk.target.as_mut().unwrap();
    (target.needs_key, target.batch_bytes_max) = (true, 1_000);
    let compressible = "x".repeat(5_000);
    desk.produce([
        (None, "no key", Vec::new()),
        (Some("k"), compressible.as_str(), Vec::new()),
        (Some("k"), "small", Vec::new()),
    ]);
    desk.sleep(1);
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), [compressible.as_str(), "small"]);
    let letters = desk.forwarded(Purpose::DeadLetter);
    assert_eq!((values(&letters), header(&letters[0], "esker.dead.cause")), (vec!["no key"], Some("target-refused")));
}

/// 2,000 timers in 20 batches, due 10 ms apart in shuffled order. The value of each is its time.
fn scatter(desk: &mut Desk) {
    for batch in 0..20 {
        let time = |number: i64| (WALL + 5_000 + (batch * 100 + number) * 7_919 % 2_000 * 10).to_string();
        let times: Vec<String> = (0..100).map(time).collect();
        desk.produce(times.iter().map(|time| (None, time.as_str(), headers(&[(DELIVER_AT, time.as_str())]))));
    }
}

#[test]
fn scattered_timers_are_read_in_a_few_passes_before_they_are_due() {
    for (read_ahead_bytes, reads_max) in [(4 << 20, 4), (64 << 10, 200), (1, 4_000)] {
        let mut desk = desk(|_| {}, Limits { read_ahead_bytes, ..Limits::default() });
        scatter(&mut desk);
        desk.reads = 0;
        desk.sleep(25_000);
        let fired = desk.forwarded(Purpose::Timer);
        assert_eq!(fired.len(), 2_000);
        assert!(fired.iter().zip(values(&fired)).all(|(record, due)| record.timestamp_ms.to_string() == due));
        assert!(desk.reads <= reads_max, "{} reads with {read_ahead_bytes} bytes", desk.reads);
    }
}

#[test]
fn a_timer_that_was_read_early_can_still_be_cancelled_or_deleted() {
    let mut desk = desk(|_| {}, Limits::default());
    desk.produce(["deleted", "cancelled", "kept"].map(|value| (None, value, headers(&[(DELAY, "1000")]))));
    desk.sleep(999);
    desk.bounds.start = 1;
    desk.produce([(None, "", headers(&[(CANCELS, "1")])), (None, "new", headers(&[(DELAY, "1")]))]);
    desk.sleep(1);
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), ["kept", "new"]);
    assert_eq!(desk.status().counters.missing, 1);
}

#[test]
fn a_timer_fires_at_its_time_after_the_clock_was_set_back() {
    let mut desk = desk(|_| {}, Limits::default());
    desk.produce([(None, "timer", headers(&[(DELAY, "9000")]))]);
    // One tick sees a clock that is a minute ahead.
    desk.machine.tick(Time::from_millis(6_000), WALL + 66_000, WALL + 66_000);
    desk.now = 6_000;
    desk.floor();
    desk.sleep(2_999);
    assert!(desk.forwarded(Purpose::Timer).is_empty());
    desk.sleep(1);
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), ["timer"]);
}

#[test]
fn traffic_does_not_hide_a_correction_of_the_clock() {
    let mut desk = desk(|_| {}, Limits::default());
    desk.machine.tick(Time::ZERO, WALL, WALL - 3 * 3_600_000);
    desk.produce([(None, "timer", headers(&[(DELAY, "60000")]))]);
    for _ in 0..15 {
        desk.now += 5_000;
        desk.produce([(None, "later", headers(&[(DELAY, "86400000")]))]);
        desk.sleep(0);
    }
    assert_eq!(values(&desk.forwarded(Purpose::Timer)), ["timer"]);
}

#[test]
fn paused_timers_keep_their_state() {
    let mut desk = desk(|_| {}, Limits::default());
    desk.produce([(None, "kept", headers(&[(DELAY, "10")]))]);
    for paused in [true, false] {
        desk.config.timers.as_mut().unwrap().paused = paused;
        desk.configure();
        desk.sleep(1_000);
        assert_eq!(
            (desk.forwarded(Purpose::Timer).is_empty(), desk.status().reason == Reason::Paused),
            (paused, paused)
        );
    }
}

#[test]
fn paused_timers_hold_back_retention_without_a_time_limit() {
    let floor = |mut desk: Desk, delay| {
        desk.produce([(None, "before the pause", headers(&[(DELAY, delay)]))]);
        desk.config.timers = Some(TimerSettings { paused: true, ..TimerSettings::new("orders", "") });
        desk.configure();
        desk.produce([(None, "during the pause", headers(&[(DELAY, "10")]))]);
        desk.sleep(60_000);
        desk.floor()
    };
    let new = || desk(|_| {}, Limits { abandoned_ms: 1_000, ..Limits::default() });
    assert_eq!((floor(new(), "10"), floor(new(), "0")), (0, 1));
    assert_eq!(without(Rule::PausedTimersHold, || floor(new().mutant(), "10")), i64::MAX);
}

#[test]
fn a_promoted_mirror_forwards_the_timers_that_its_source_has_not() {
    let limits = Limits { resident_timers: 128, block_timers: 8, ..Limits::default() };
    let fired = |mut source: Desk| {
        source.produce([(None, "at once", Vec::new()), (None, "last", headers(&[(DELAY, "30000")]))]);
        let prepared = source.produce([(None, "prepared", headers(&[(PREPARED, ""), (DELAY, "0")]))]).to_string();
        scatter(&mut source);
        source.sleep(12_000);
        let mut mirror = desk(|settings| settings.paused = true, limits);
        (mirror.log, mirror.bounds) = (source.log.clone(), source.bounds);
        mirror.produce([(None, "unread", headers(&[(DELAY, "0")])), (None, "", headers(&[(CONFIRMS, &prepared)]))]);
        let done = source.status().done.map(Into::into);
        mirror.config.timers = Some(TimerSettings { done, ..TimerSettings::new("orders", "due") });
        mirror.configure();
        mirror.sleep(20_000);
        mirror.reload();
        mirror.sleep(20_000);
        let all = [source.forwarded(Purpose::Timer), mirror.forwarded(Purpose::Timer)].concat();
        (all.len(), values(&all).into_iter().collect::<std::collections::BTreeSet<_>>().len())
    };
    assert_eq!(fired(desk(|_| {}, limits)), (2_004, 2_004));
    assert!(without(Rule::MirroredTimersStay, || fired(desk(|_| {}, limits).mutant())).1 < 2_004);
}

#[test]
fn a_full_time_index_holds_back_new_timers_and_drains() {
    let mut desk = desk(|_| {}, Limits { resident_timers: 4, block_timers: 2, blocks: 4, ..Limits::default() });
    let delays: Vec<String> = (0..60).map(|at| (100_000 + at).to_string()).collect();
    desk.produce(delays.iter().map(|delay| (None, delay.as_str(), headers(&[(DELAY, delay.as_str())]))));
    assert_eq!(desk.status().reason, Reason::Limit(Limit::TimeIndex));
    desk.sleep(99_999);
    assert!(desk.forwarded(Purpose::Timer).is_empty());
    desk.sleep(100);
    assert_eq!(desk.forwarded(Purpose::Timer).len(), 60);
}

#[test]
fn new_timers_do_not_rewrite_the_index_while_the_target_is_unavailable() {
    let mut desk = desk(|_| {}, Limits { resident_timers: 16, block_timers: 2, ..Limits::default() });
    let target = std::mem::replace(&mut desk.target, Err("no leader".to_owned()));
    for _ in 0..200 {
        desk.produce([(None, "timer", Vec::new())]);
        desk.sleep(1);
    }
    let blocks = desk.log.iter().filter(|batch| batch.header().is_control()).count();
    assert!(blocks <= 100, "{blocks}");
    desk.target = target;
    desk.sleep(1_000);
    assert_eq!(desk.forwarded(Purpose::Timer).len(), 200);
}

/// The proportions of a million timers over ten minutes, in random order, at the default limits.
#[test]
fn the_time_index_bounds_the_state_and_no_timer_is_late() {
    const TIMERS: u64 = 2_000;
    let limits = Limits { resident_timers: 128, block_timers: 8, decisions: 15, ..Limits::default() };
    let mut desk = desk(|_| {}, limits);
    let (mut cancels, mut cancelled) = (Vec::new(), 0);
    for batch in 0..TIMERS / 100 {
        let times: Vec<String> =
            (0..100).map(|i| (WALL + 1_000 + ((batch * 100 + i) * 7_919 % TIMERS) as i64 * 300).to_string()).collect();
        let base =
            desk.produce(times.iter().map(|time| (None, time.as_str(), headers(&[(DELIVER_AT, time.as_str())]))));
        cancels.push(base.to_string());
    }
    for offset in &cancels {
        desk.produce([(None, "", headers(&[(CANCELS, offset.as_str())]))]);
        cancelled += 1;
    }
    desk.reload();
    desk.sleep(700_000);
    let fired = desk.forwarded(Purpose::Timer);
    assert_eq!(fired.len() as u64, TIMERS - cancelled);
    assert!(fired.iter().zip(values(&fired)).all(|(record, due)| record.timestamp_ms.to_string() == due));
    let blocks = desk.log.iter().filter(|batch| batch.header().is_control()).count() as u64;
    let largest = desk.state_log.iter().map(|record| record.len()).max().unwrap();
    println!("{blocks} blocks, largest state record {largest} bytes");
    assert!(blocks * 8 < 4 * TIMERS && largest < 4 << 10, "{blocks} blocks, largest state record {largest} bytes");
    assert_eq!(desk.status().waiting, 0);
}
