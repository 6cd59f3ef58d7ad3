use esker_types::Quorum;

use super::*;

const SECOND: u64 = 1_000;

/// An open segment on a table: tests change what they are about.
struct Topic {
    config: Config,
    settings: Settings,
}

impl Topic {
    fn new() -> Self {
        let settings = Settings {
            quorum: Quorum { write: 3, ack: 2 },
            segment_bytes: 1_000,
            segment_ms: Some(100 * SECOND),
            retention_ms: None,
            retention_bytes: None,
            rolls_at_once: 0,
        };
        Self { config: Config { degraded_segment_bytes: 100, ..Config::default() }, settings }
    }

    /// Opened at second 10, with one acked record.
    fn segment(&self) -> SegmentFacts<'_> {
        SegmentFacts {
            config: &self.config,
            settings: &self.settings,
            opened_at: at(10),
            spread: 0,
            has_data: true,
            bytes: 50,
            acked_bytes: 50,
            is_degraded: false,
            is_lagging: false,
            is_misplaced: false,
            is_expired: false,
            is_last: false,
            is_crowded: false,
            is_quorum_lost: false,
        }
    }
}

fn at(second: u64) -> Time {
    Time::from_millis(second * SECOND)
}

#[test]
fn a_segment_is_closed_when_it_is_old_or_full() {
    let (policy, topic) = (RollPolicy::default(), Topic::new());
    let young = topic.segment();
    assert_eq!(policy.ask_at(&young), Some(at(110)));
    assert_eq!(policy.roll_now(at(109), &young), None);
    assert_eq!(policy.roll_now(at(110), &young), Some(Why::Time));
    assert_eq!(policy.ask_at(&SegmentFacts { spread: 99, ..young }), Some(Time::from_millis(100_100)));

    let full = SegmentFacts { acked_bytes: 1_000, ..young };
    assert_eq!(policy.roll_now(at(11), &full), Some(Why::Size));
    let on_its_way = SegmentFacts { bytes: 1_000, ..young };
    assert_eq!(policy.roll_now(at(11), &on_its_way), None, "what is not acked does not fill it");
    assert!(full.is_complete(at(11)) && !young.is_complete(at(11)) && young.is_complete(at(110)));
}

#[test]
fn where_the_topic_says_nothing_age_goes_by_what_is_in_it() {
    let due = |bytes, retention_ms| {
        let mut topic = Topic::new();
        (topic.settings.segment_ms, topic.settings.retention_ms) = (None, retention_ms);
        let facts = SegmentFacts { opened_at: Time::ZERO, bytes, ..topic.segment() };
        RollPolicy::default().ask_at(&facts)
    };
    assert_eq!(due(SMALL - 1, None), Some(at(3_600)));
    assert_eq!(due(SMALL, None), Some(at(600)));
    assert_eq!(due(SMALL, Some(90 * SECOND)), Some(at(90)));
    assert_eq!(due(SMALL, Some(1)), Some(at(60)));
    assert_eq!(due(SMALL, Some(u64::MAX)), Some(at(600)));
}

#[test]
fn an_empty_segment_stays_open_but_for_a_lost_quorum() {
    let (policy, topic) = (RollPolicy::default(), Topic::new());
    let mut empty =
        SegmentFacts { has_data: false, is_degraded: true, is_lagging: true, is_last: true, ..topic.segment() };
    assert_eq!((policy.ask_at(&empty), policy.roll_now(at(9_999), &empty)), (None, None));
    empty.is_quorum_lost = true;
    assert_eq!(policy.roll_now(at(11), &empty), Some(Why::QuorumLost));
}

#[test]
fn of_several_reasons_the_most_urgent_counts() {
    let (policy, topic) = (RollPolicy::default(), Topic::new());
    let mut facts = topic.segment();
    let mut add = |change: fn(&mut SegmentFacts<'_>)| {
        change(&mut facts);
        policy.roll_now(at(11), &facts)
    };
    assert_eq!(add(|facts| facts.is_degraded = true), Some(Why::Widen));
    assert_eq!(add(|facts| facts.is_lagging = true), Some(Why::Lag));
    assert_eq!(add(|facts| facts.acked_bytes = 100), Some(Why::Size), "a degraded one is full sooner");
    assert_eq!(add(|facts| facts.is_expired = true), Some(Why::Time));
    assert_eq!(add(|facts| facts.is_last = true), Some(Why::Drain));
    assert_eq!(add(|facts| facts.is_quorum_lost = true), Some(Why::QuorumLost));
}

#[test]
fn a_roll_that_was_given_up_is_tried_again_later() {
    let (mut policy, topic) = (RollPolicy::default(), Topic::new());
    let full = SegmentFacts { acked_bytes: 1_000, ..topic.segment() };
    policy.on_given_up(at(20), Why::Size, &topic.config);
    assert_eq!((policy.ask_at(&full), policy.roll_now(at(20), &full)), (Some(at(21)), None));
    assert_eq!(policy.roll_now(at(21), &full), Some(Why::Size));
    let lost = SegmentFacts { is_quorum_lost: true, ..full };
    assert_eq!(policy.roll_now(at(20), &lost), Some(Why::QuorumLost), "it waits for nothing else");
    policy.on_given_up(at(20), Why::QuorumLost, &topic.config);
    assert_eq!(policy.ask_at(&lost), Some(Time::from_millis(20_250)));
}

#[test]
fn rolls_for_the_sake_of_one_member_become_rarer() {
    let (mut policy, topic) = (RollPolicy::default(), Topic::new());
    let lagging = SegmentFacts { is_lagging: true, ..topic.segment() };
    let (mut now, mut waits) = (at(100), Vec::new());
    for _ in 0..8 {
        policy.on_closed(now, Why::Lag, &topic.config, &topic.settings);
        let next = policy.ask_at(&lagging).expect("it lags again");
        waits.push(next.since(now).as_secs());
        now = next;
    }
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 64, 1], "after a minute without any it is forgotten");
}

#[test]
fn rolls_away_from_a_lost_quorum_become_rarer_until_a_record_is_acked() {
    let (mut policy, topic) = (RollPolicy::default(), Topic::new());
    let lost = SegmentFacts { is_quorum_lost: true, ..topic.segment() };
    let wait = |policy: &mut RollPolicy| {
        policy.on_closed(at(100), Why::QuorumLost, &topic.config, &topic.settings);
        policy.ask_at(&lost).map(|next| next.since(at(100)).as_secs())
    };
    let waits: Vec<_> = (0..7).filter_map(|_| wait(&mut policy)).collect();
    assert_eq!(waits, [1, 2, 4, 8, 16, 16, 16]);
    policy.on_acked();
    assert_eq!((wait(&mut policy), policy.patience(3)), (Some(1), 1));
}

#[test]
fn so_many_full_segments_are_closed_without_a_wait_and_then_one_each_second() {
    let mut topic = Topic::new();
    topic.settings.rolls_at_once = 3;
    let (mut policy, mut now, mut closed) = (RollPolicy::default(), at(100), Vec::new());
    while closed.len() < 6 {
        let full = SegmentFacts { opened_at: now, acked_bytes: 1_000, ..topic.segment() };
        match policy.roll_now(now, &full) {
            Some(why) => {
                policy.on_closed(now, why, &topic.config, &topic.settings);
                closed.push(now.since(at(100)).as_millis());
            }
            None => now = now + Duration::from_millis(100),
        }
    }
    assert_eq!(closed, [0, 0, 0, 1_000, 2_000, 3_000]);
}
