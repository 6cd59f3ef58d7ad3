use proptest::prelude::*;

use super::desk::{Desk, headers, ranges};
use crate::queue::{FILTER, Filter, Settings};

#[test]
fn filters_compare_headers() {
    let record = headers(&[("tag", "x"), ("tag", "a"), ("region", "us"), ("size", "10"), ("two words", "it's")]);
    for (text, expected) in [
        ("tag in (a, b) and not region = eu", true),
        ("tag = x", false),
        ("tag = b or tag = a and region = eu", false),
        ("tag = a OR tag = b AND region = eu", true),
        ("(tag = a or tag = b) and region = eu", false),
        ("tag not in (b,c) and tag<>b and missing != a", true),
        ("size > 9 and size <= 10 and size >= -1", true),
        ("size < 10 or tag > 0 or missing < 1", false),
        ("missing is null and tag is not null", true),
        ("\"two words\" = 'it''s'", true),
        ("'not' = 'and'", false),
    ] {
        assert_eq!(Filter::parse(text).unwrap().matches(&record), expected, "{text}");
    }
}

#[test]
fn errors_say_where_and_what_was_expected() {
    for (text, expected) in [
        ("", "1: expected a header name, found the end"),
        ("tag", "4: expected =, !=, <, <=, >, >=, \"in\" or \"is\", found the end"),
        ("tag == a", "6: expected a value, found \"=\""),
        ("tag in (a b)", "11: expected \")\", found \"b\""),
        ("tag = a b", "9: expected \"and\", \"or\" or the end, found \"b\""),
        ("size > big", "8: expected an integer, found \"big\""),
        ("é = 'a", "5: the quote is not closed"),
        ("tag = a*", "8: unexpected '*'; quote a value that contains it"),
    ] {
        assert_eq!(Filter::parse(text).unwrap_err().to_string(), format!("invalid filter at character {expected}"));
    }
    assert!(Filter::parse(&"(".repeat(4_000)).unwrap_err().problem.contains("32 levels"));
    assert!(Filter::parse(&"not ".repeat(1_000)).unwrap_err().problem.contains("32 levels"));
    assert!(Filter::parse(&" ".repeat(5_000)).unwrap_err().problem.contains("4096 bytes"));
}

#[test]
fn filtered_records_are_acked_unseen() {
    let mut settings = Settings::native("orders");
    settings.set(FILTER, "tag = a").unwrap();
    let mut desk = Desk::subscription(settings);
    desk.produce(["b", "a", "a", "b", "a", "b"].map(|tag| (None, "value", headers(&[("tag", tag)]))));
    assert_eq!(ranges(&desk.acquire("a", 10, true).unwrap()), [(1, 2, 1), (4, 4, 1)]);
    let status = desk.status();
    assert_eq!((status.start, status.next, status.counters.filtered), (1, 6, 3));
}

const WORDS: [&str; 18] =
    ["a", "a", "b", "1", "and", "or", "not", "in", "is", "null", "(", ")", ",", "=", "!=", "<", "'", "é"];

proptest! {
    #[test]
    fn any_text_parses_or_fails_within_itself(text in "\\PC{0,40}") {
        if let Err(error) = Filter::parse(&text) {
            prop_assert!((1..=text.chars().count() + 1).contains(&error.position));
        }
    }

    /// Each run of the words that is a filter is the opposite of its negation.
    #[test]
    fn any_words_that_parse_can_be_negated(words in prop::collection::vec(prop::sample::select(&WORDS[..]), 0..30)) {
        let record = headers(&[("a", "1"), ("b", "a")]);
        for text in (1..8).flat_map(|len| words.windows(len)).map(|words| words.join(" ")) {
            if let Ok(filter) = Filter::parse(&text) {
                prop_assert_ne!(Filter::parse(&format!("not ({text})")).unwrap().matches(&record), filter.matches(&record));
            }
        }
    }
}
