use std::time::Duration;

use esker_types::testing::without;
use esker_types::{Offset, Rule};

use super::desk::{Desk, NAME, WALL, header, headers, ranges};
use crate::queue::*;

const NACK: Verdict = Verdict::Nack { delay: None };

fn native() -> Settings {
    Settings::native("orders")
}

fn pushed(member: &str, first: Offset, last: Offset, count: u16) -> (String, Offset, Offset, u16) {
    (member.to_owned(), first, last, count)
}

#[test]
fn shared_mode_keeps_ranges_and_writes_nothing_for_a_delivery() {
    let mut desk = Desk::subscription(native());
    (0..10).for_each(|_| desk.produce_plain(1_000));
    let written = desk.state_log.len();
    let delivery = desk.acquire("a", 10_000, false).unwrap();
    assert_eq!((ranges(&delivery), delivery.batches.len()), (vec![(0, 9_999, 1)], 10));
    assert_eq!(desk.state_log.len(), written);
    assert_eq!(desk.ack("a", false, &[(0, 4_999, Verdict::Accept)]), Ok(vec![]));
    assert_eq!(desk.state_log.len(), written + 1);
    assert!(desk.state_log[written].len() < 80, "{:?}", desk.state_log[written]);
    let status = desk.status();
    assert_eq!((status.start, status.next, status.backlog, status.in_flight), (5_000, 10_000, 5_000, 5_000));
}

#[test]
fn a_small_part_of_a_batch_is_cut_out_and_a_loose_fetch_takes_the_whole_batch() {
    let mut desk = Desk::subscription(Settings::share());
    desk.produce_plain(100);
    let whole = desk.log[0].bytes().clone();
    let strict = desk.acquire("a", 3, true).unwrap();
    assert_eq!(ranges(&strict), [(0, 2, 1)]);
    assert_eq!(esker_wire::batch::Batch::verify(strict.payload().concat().into()).unwrap().count(), 3);
    let loose = desk.acquire("b", 3, false).unwrap();
    assert_eq!((ranges(&loose), loose.payload()), (vec![(3, 99, 1)], vec![whole]));
}

#[test]
fn atomic_acks_apply_all_or_none() {
    let mut desk = Desk::subscription(Settings::share());
    desk.produce_plain(10);
    desk.acquire("a", 5, true).unwrap();
    desk.acquire("b", 5, true).unwrap();
    assert_eq!(desk.ack("a", true, &[(0, 1, Verdict::Accept), (3, 6, Verdict::Accept)]), Err(Refusal::NotLeased(5)));
    assert!(matches!(desk.ack("a", true, &[(2, 3, NACK), (3, 4, NACK)]), Err(Refusal::Invalid(_))));
    assert!(matches!(desk.ack("a", false, &[(3, 2, NACK)]), Err(Refusal::Invalid(_))));
    assert!(matches!(desk.ack("a", false, &[(0, Offset::MAX, NACK)]), Err(Refusal::Invalid(_))));
    assert_eq!(desk.status().in_flight, 10);
    assert_eq!(desk.ack("a", true, &[(0, 0, Verdict::Accept), (1, 1, NACK), (2, 2, Verdict::Accept)]), Ok(vec![]));
    assert_eq!(desk.ack("a", true, &[(0, 0, Verdict::Accept)]), Ok(vec![]), "below the start offset");
    assert_eq!(desk.ack("a", true, &[(2, 2, Verdict::Accept)]), Err(Refusal::NotLeased(2)));
    assert_eq!(
        desk.ack("a", false, &[(2, 5, Verdict::Accept)]),
        Ok(vec![Span::one(5)]),
        "a native ack can be repeated"
    );
    assert_eq!(ranges(&desk.acquire("b", 5, true).unwrap()), [(1, 1, 2)]);
}

#[test]
fn an_empty_fetch_is_woken_once() {
    let mut desk = Desk::subscription(Settings::share());
    assert_eq!(desk.acquire("a", 5, true).unwrap_err(), Reason::EndOfLog);
    assert!(desk.events.is_empty());
    desk.produce_plain(1);
    desk.produce_plain(1);
    assert!(matches!(&desk.events[..], [Event::Ready { member, .. }] if &**member == "a"), "{:?}", desk.events);
}

#[test]
fn backoff_doubles_and_the_delivery_limit_makes_a_dead_letter() {
    let mut desk = Desk::subscription(Settings { delivery_limit: 3, ..native() });
    desk.produce([(Some("k"), "poison", headers(&[("tag", "a")]))]);
    desk.join("a", 1, 10);
    for (count, backoff) in [(1, 1_000), (2, 2_000)] {
        assert_eq!(desk.pushed(), [pushed("a", 0, 0, count)]);
        desk.ack("a", false, &[(0, 0, NACK)]).unwrap();
        assert_eq!(desk.status().reason, Reason::DueAt { offset: 0, at_ms: desk.wall() + backoff });
        desk.sleep(backoff as u64 - 1);
        assert!(desk.pushed().is_empty());
        desk.sleep(1);
    }
    assert_eq!(desk.pushed(), [pushed("a", 0, 0, 3)]);
    let target = std::mem::replace(&mut desk.target, Err("not authorized".to_owned()));
    desk.ack("a", false, &[(0, 0, NACK)]).unwrap();
    assert_eq!(desk.status().reason.to_string(), "cannot write to topic \"orders.dlq\": not authorized");
    desk.target = target;
    desk.sleep(1_000);
    let letter = desk.forwarded(Purpose::DeadLetter).remove(0);
    let (topic, group, cause) = ("orders".to_owned(), NAME.to_owned(), "delivery-limit".to_owned());
    assert_eq!(DeadLetter::parse(&letter.headers), Some(DeadLetter { topic, partition: 2, offset: 0, group, cause }));
    assert_eq!((letter.key.as_deref(), letter.value.as_deref()), (Some(&b"k"[..]), Some(&b"poison"[..])));
    assert_eq!(header(&letter, "__dlq.errors.delivery.count"), Some("3"));
    assert_eq!(without_dead_letter_headers(&letter.headers), headers(&[("tag", "a")]));
    assert_eq!((desk.status().backlog, desk.status().counters.dead[Cause::DeliveryLimit as usize]), (0, 1));
}

#[test]
fn a_redelivery_keeps_its_delay_after_a_leader_whose_clock_was_ahead() {
    for ahead_ms in [5_000, 1_800_000, 3 * 3_600_000] {
        let mut desk = Desk::subscription(native());
        desk.produce([(None, "nacked", Vec::new()), (None, "released", Vec::new())]);
        desk.now = ahead_ms;
        desk.reload();
        desk.join("a", 1, 2);
        assert_eq!(desk.pushed(), [pushed("a", 0, 1, 1)]);
        desk.ack("a", false, &[(0, 0, NACK), (1, 1, Verdict::Release)]).unwrap();

        desk.now = 0;
        desk.reload();
        desk.join("b", 2, 10);
        assert_eq!(desk.pushed(), [pushed("b", 1, 1, 1)], "{ahead_ms} ms ahead");
        desk.ack("b", false, &[(1, 1, Verdict::Accept)]).unwrap();
        desk.reload();
        desk.join("b", 3, 10);
        desk.sleep(999);
        assert!(desk.pushed().is_empty(), "the correction applies once");
        desk.sleep(1);
        assert_eq!(desk.pushed(), [pushed("b", 0, 0, 2)]);
    }
}

#[test]
fn a_dead_letter_that_the_target_refuses_waits_and_spares_the_others() {
    let mut desk = Desk::subscription(native());
    desk.produce(["one", "poison", "three"].map(|value| (Some("k"), value, Vec::new())));
    desk.poison = Some("poison");
    desk.acquire("a", 3, true).unwrap();
    desk.ack("a", false, &[(0, 2, Verdict::Reject { message: "é".repeat(200).into() })]).unwrap();
    desk.sleep(60_000);
    assert_eq!((desk.forwarded(Purpose::DeadLetter).len(), desk.status().backlog, desk.floor()), (2, 1, 1));
    assert!(desk.status().reason.to_string().ends_with("offset 1 waits: invalid record"));
    desk.poison = None;
    desk.sleep(5_000);
    let letter = desk.forwarded(Purpose::DeadLetter).remove(0);
    assert_eq!((letter.value.as_deref(), desk.status().backlog), (Some(&b"poison"[..]), 0));
    assert_eq!(header(&letter, "__dlq.errors.message").unwrap(), "é".repeat(128));
}

#[test]
fn a_dead_letter_that_is_too_large_waits_until_it_fits() {
    let large: String = (1..500u64).map(|n| format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect();
    let run = |mut desk: Desk| {
        desk.target.as_mut().unwrap().batch_bytes_max = 1_000;
        desk.produce([large.as_str(), "small"].map(|value| (Some("k"), value, Vec::new())));
        desk.acquire("a", 2, true).unwrap();
        desk.ack("a", false, &[(0, 1, Verdict::Reject { message: "".into() })]).unwrap();
        desk.reload();
        desk.sleep(60_000);
        let says_why = desk.status().reason.to_string().contains("max.message.bytes from 1000 to");
        desk.target.as_mut().unwrap().batch_bytes_max = 10_000;
        desk.sleep(5_000);
        let letters = desk.forwarded(Purpose::DeadLetter).into_iter();
        (says_why, letters.map(|letter| letter.value.unwrap_or_default().len()).collect::<Vec<_>>())
    };
    assert_eq!(run(Desk::subscription(native())), (true, vec![5, large.len()]));
    assert_eq!(without(Rule::DeadLetterWaits, || run(Desk::subscription(native()).mutant())), (false, vec![0, 5]));
}

#[test]
fn the_backlog_includes_the_records_of_blocked_keys() {
    let mut desk = Desk::subscription(Settings { mode: Mode::Key, key_in_flight_max: 1, ..native() });
    desk.produce((0..302).map(|at| (Some(if at == 200 { "other" } else { "hot" }), "value", Vec::new())));
    desk.join("a", 1, 1_000);
    desk.ack("a", false, &[(200, 200, Verdict::Accept)]).unwrap();
    assert_eq!(desk.status().backlog, 301);
    desk.reload();
    desk.join("a", 2, 1_000);
    for (acked, offset) in (0..).zip((0..302).filter(|offset| *offset != 200)) {
        assert_eq!(desk.status().backlog, 301 - acked);
        assert_eq!(desk.ack("a", false, &[(offset, offset, Verdict::Accept)]), Ok(vec![]));
    }
    assert_eq!(desk.status().backlog, 0);
}

#[test]
fn without_a_dead_letter_topic_rejected_records_are_dropped_and_counted() {
    let mut desk = Desk::subscription(Settings::share());
    desk.produce_plain(2);
    desk.acquire("a", 2, true).unwrap();
    desk.ack("a", true, &[(0, 1, Verdict::Reject { message: "".into() })]).unwrap();
    let status = desk.status();
    assert_eq!((status.start, status.counters.dropped, desk.targets.len()), (2, 2, 0));
}

#[test]
fn a_lease_is_renewed_up_to_its_limit_and_extended_by_a_throttle() {
    let mut desk = Desk::subscription(Settings { renew_max_ms: Some(70_000), ..native() });
    desk.produce_plain(1);
    desk.acquire("a", 1, true).unwrap();
    let until = |desk: &mut Desk| match desk.status().oldest {
        Some(Reason::InFlight { until_ms, .. }) => until_ms - WALL,
        other => panic!("{other:?}"),
    };
    for expected in [55_000, 70_000] {
        desk.sleep(25_000);
        desk.ack("a", false, &[(0, 0, Verdict::Renew)]).unwrap();
        assert_eq!(until(&mut desk), expected);
    }
    for _ in 0..2 {
        desk.send(Request::Throttle {
            subscription: NAME.into(),
            member: "a".into(),
            duration: Duration::from_secs(5),
        });
    }
    desk.produce_plain(1);
    assert_eq!((until(&mut desk), desk.acquire("a", 1, true).unwrap_err()), (75_000, Reason::Quota));
    desk.sleep(25_000);
    assert_eq!(desk.ack("a", false, &[(0, 0, Verdict::Accept)]), Ok(vec![Span::one(0)]));
}

#[test]
fn leases_survive_a_reconnect_and_a_planned_move() {
    let mut desk = Desk::subscription(Settings { backoff_ms: 0, ..native() });
    desk.produce_plain(2);
    desk.join("a", 1, 2);
    desk.join("b", 1, 2);
    assert_eq!(desk.pushed(), [pushed("a", 0, 1, 1)]);
    let lost =
        |session| Request::Leave { subscription: NAME.into(), member: "a".into(), session, leases: Leaving::Lost };
    desk.send(lost(1));
    desk.sleep(999);
    desk.join("a", 2, 2);
    desk.send(lost(1));
    desk.sleep(5_000);
    desk.send(Request::Drain);
    desk.reload();
    desk.join("b", 2, 2);
    desk.join("a", 3, 0);
    desk.sleep(15_000);
    assert!(desk.pushed().is_empty());
    assert_eq!(desk.ack("a", false, &[(0, 0, Verdict::Accept)]), Ok(vec![]));
    desk.send(lost(3));
    desk.sleep(1_000);
    assert_eq!(desk.pushed(), [pushed("b", 1, 1, 2)]);
}

#[test]
fn failover_has_one_active_consumer_and_exclusive_refuses_a_second() {
    let mut desk = Desk::subscription(Settings { mode: Mode::Failover, ..native() });
    desk.produce_plain(5);
    desk.join("z", 1, 3);
    desk.join("b", 1, 10);
    assert_eq!(desk.pushed(), [pushed("z", 0, 2, 1)]);
    desk.send(Request::Leave { subscription: NAME.into(), member: "z".into(), session: 1, leases: Leaving::Release });
    assert_eq!(desk.pushed(), [pushed("b", 0, 4, 1)]);
    desk.config.subscriptions[0].settings.mode = Mode::Exclusive;
    desk.configure();
    assert!(matches!(desk.join("c", 1, 1), Response::Refused(Refusal::Exclusive(active)) if &*active == "b"));
}

#[test]
fn a_stuck_key_is_one_entry_and_says_what_it_waits_for() {
    let mut desk = Desk::subscription(Settings { mode: Mode::Key, key_in_flight_max: 1, ..native() });
    desk.produce((0..5_000).map(|_| (Some("stuck"), "value", Vec::new())).chain([(
        Some("other"),
        "value",
        Vec::new(),
    )]));
    desk.join("a", 1, 10);
    assert_eq!(desk.pushed(), [pushed("a", 0, 0, 1), pushed("a", 5_000, 5_000, 1)]);
    let status = desk.status();
    assert_eq!(status.reason, Reason::KeyBusy { offset: 0, consumer: "a".into(), until_ms: WALL + 30_000 });
    assert!(status.blocked_keys == 1 && desk.machine.size().1 < 200);
    assert!(matches!(
        desk.send(Request::Skip { subscription: NAME.into(), span: Span::one(0) }),
        Response::Changed { records: 1 }
    ));
    desk.sleep(0);
    assert_eq!(desk.pushed(), [pushed("a", 1, 1, 1)]);
    // The records that wait are still delivered after a change of the mode, and only once.
    desk.config.subscriptions[0].settings = Settings { key_in_flight_max: 10_000, ..native() };
    desk.configure();
    desk.join("a", 2, 10_000);
    assert_eq!(desk.pushed().iter().map(|(_, first, last, _)| last - first + 1).sum::<i64>(), 4_998);
    assert_eq!(desk.status().blocked_keys, 0);
}

#[test]
fn limits_hold_back_new_records_and_forget_nothing() {
    let spec =
        SubscriptionSpec { name: NAME.into(), id: 1, start: 0, settings: Settings { in_flight_max: 4, ..native() } };
    let limits = Limits { waiting: 3, consumers: 1, redriven: 5, ..Limits::default() };
    let mut desk = Desk::new(Config { subscriptions: vec![spec], ..Config::default() }, limits);
    desk.produce_plain(20);
    assert_eq!(ranges(&desk.acquire("a", 10, false).unwrap()), [(0, 3, 1)]);
    assert_eq!(desk.acquire("a", 10, false).unwrap_err(), Reason::Limit(Limit::InFlight));
    assert!(matches!(desk.join("b", 1, 1), Response::Refused(Refusal::TooManyConsumers(1))));
    desk.ack("a", false, &[(0, 0, Verdict::Accept), (1, 3, NACK)]).unwrap();
    assert_eq!(desk.acquire("a", 10, false).unwrap_err(), Reason::Limit(Limit::Waiting));
    desk.sleep(1_000);
    assert_eq!(ranges(&desk.acquire("a", 10, false).unwrap()), [(1, 3, 2), (4, 4, 1)]);
    desk.send(Request::Skip { subscription: NAME.into(), span: Span::new(5, 9) });
    let redrive = Request::Redrive { subscription: NAME.into(), spans: vec![Span::new(0, 9)] };
    assert!(matches!(desk.send(redrive), Response::Refused(Refusal::Full(5))));
}

#[test]
fn at_the_size_limit_of_a_partition_new_records_wait_until_another_subscription_shrinks() {
    let spec = |name: &str| SubscriptionSpec { name: name.into(), id: 1, start: 0, settings: native() };
    let config = Config { subscriptions: vec![spec(NAME), spec("other")], ..Config::default() };
    let mut desk = Desk::new(config, Limits { state_bytes: 190, ..Limits::default() });
    desk.produce_plain(10);
    desk.send(Request::Skip { subscription: "other".into(), span: Span::one(0) });
    desk.send(Request::Redrive { subscription: "other".into(), spans: vec![Span::one(0)] });
    desk.join("a", 1, 1);
    desk.join("b", 1, 1);
    assert_eq!(desk.pushed(), [pushed("a", 0, 0, 1)]);
    desk.send(Request::Skip { subscription: "other".into(), span: Span::one(0) });
    desk.sleep(0);
    assert_eq!(desk.pushed(), [pushed("b", 1, 1, 1)]);
}

#[test]
fn redrive_skip_and_reset_are_durable() {
    let mut desk = Desk::subscription(native());
    desk.produce_plain(10);
    desk.acquire("a", 6, true).unwrap();
    desk.ack("a", false, &[(0, 5, Verdict::Accept)]).unwrap();
    desk.bounds.start = 2;
    desk.send(Request::Log { bounds: desk.bounds, probe: None });
    let redrive = Request::Redrive { subscription: NAME.into(), spans: vec![Span::new(5, 7), Span::new(1, 2)] };
    assert!(matches!(desk.send(redrive.clone()), Response::Redriven { records: 2, gone } if gone == [Span::one(1)]));
    assert!(matches!(desk.send(redrive), Response::Redriven { records: 0, .. }));
    let skip = |first, last| Request::Skip { subscription: NAME.into(), span: Span::new(first, last) };
    assert!(matches!(desk.send(skip(8, 8)), Response::Refused(Refusal::NotDelivered { offset: 8, next: 6 })));
    assert!(matches!(desk.send(skip(6, 7)), Response::Changed { records: 2 }));
    desk.reload();
    let mut all = Vec::new();
    while let Ok(delivery) = desk.acquire("a", 10, true) {
        all.extend(ranges(&delivery));
    }
    all.sort_unstable();
    assert_eq!(all, [(2, 2, 1), (5, 5, 1), (8, 9, 1)]);
    (desk.config.as_of, desk.config.subscriptions[0].id, desk.config.subscriptions[0].start) = (6, 6, 4);
    desk.configure();
    desk.config.subscriptions[0].start = 0;
    desk.reload();
    assert_eq!(ranges(&desk.acquire("a", 10, true).unwrap()), [(4, 9, 1)]);
}

#[test]
fn old_metadata_deletes_no_state_and_a_new_id_starts_afresh() {
    let mut desk = Desk::subscription(native());
    desk.produce_plain(4);
    desk.send(Request::Skip { subscription: NAME.into(), span: Span::new(0, 2) });
    let current = desk.config.clone();
    (desk.config.as_of, desk.config.subscriptions) = (4, Vec::new());
    desk.reload();
    assert_eq!(desk.floor(), 3);
    desk.config = current;
    desk.configure();
    assert_eq!(desk.status().start, 3);
    desk.config.subscriptions[0].id = 4;
    desk.reload();
    assert_eq!(desk.status().start, 3, "restored metadata keeps the newer state");
    (desk.config.as_of, desk.config.subscriptions[0].id) = (6, 6);
    desk.configure();
    assert_eq!(desk.status().start, 0);
    desk.config.subscriptions.clear();
    desk.configure();
    desk.reload();
    assert_eq!((desk.floor(), desk.machine.size().0), (Offset::MAX, 0));
}

#[test]
fn only_a_native_subscription_in_use_holds_back_retention() {
    const DAY: u64 = 86_400_000;
    assert_eq!(Desk::subscription(Settings::share()).floor(), Offset::MAX);
    let mut desk = Desk::subscription(native());
    desk.join("a", 1, 0);
    desk.sleep(3 * DAY);
    desk.reload();
    desk.sleep(6 * DAY);
    assert_eq!(desk.floor(), 0);
    desk.sleep(2 * DAY);
    assert_eq!(desk.floor(), Offset::MAX);
}

#[test]
fn a_reset_detaches_the_consumers() {
    let mut desk = Desk::subscription(Settings { mode: Mode::Exclusive, ..native() });
    desk.produce_plain(3);
    desk.join("a", 1, 10);
    assert_eq!(desk.pushed(), [pushed("a", 0, 2, 1)]);
    (desk.config.as_of, desk.config.subscriptions[0].id) = (6, 6);
    desk.configure();
    assert_eq!(desk.pushed(), []);
    assert!(matches!(desk.join("b", 1, 10), Response::Done));
    assert_eq!(desk.pushed(), [pushed("b", 0, 2, 1)]);
}

#[test]
fn the_read_ahead_is_freed_when_nobody_consumes() {
    let mut desk = Desk::subscription(native());
    desk.produce_plain(10);
    assert_eq!((desk.status().reason, desk.reads), (Reason::NoConsumer, 0));
    desk.acquire("a", 1, true).unwrap();
    desk.acquire("a", 1, true).unwrap();
    assert_eq!(desk.reads, 1);
    desk.sleep(10_000);
    assert_eq!(desk.reads, 1);
    desk.acquire("a", 1, true).unwrap();
    assert_eq!(desk.reads, 2);
}

#[test]
fn settings_read_back_and_bad_values_are_named() {
    let mut settings = Settings::share();
    for name in Settings::NAMES {
        let value = native().value(name).unwrap();
        settings.set(name, &value).unwrap();
        assert_eq!(settings.value(name), Some(value));
        let before = settings.clone();
        assert!(settings.set(name, "?").unwrap_err().to_string().contains(name));
        assert_eq!(settings, before);
    }
    assert_eq!(
        [1, 2, 12, 13, u16::MAX].map(|count| settings.backoff(count)),
        [1_000, 2_000, 2_048_000, 3_600_000, 3_600_000]
    );
}
