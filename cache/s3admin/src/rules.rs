//! Which lifecycle rules of a bucket reach what stands below a prefix.

use aws_sdk_s3::types::{ExpirationStatus, LifecycleRule, TransitionStorageClass};

/// Names that Esker gives to what stands right below its prefix; objects begin with a number.
const FOLDERS: [&str; 4] = ["claims/", "groups/", "metadata/", "check/"];

/// How much of what is below a prefix a rule reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    All,
    Some,
    Nothing,
}

/// `prefix` stands without a slash at its end; empty for a whole bucket.
pub(crate) fn reach(rule: &LifecycleRule, prefix: &str) -> Reach {
    let (filter, and) = (rule.filter(), rule.filter().and_then(|filter| filter.and()));
    let tagged = filter.is_some_and(|filter| filter.tag().is_some()) || and.is_some_and(|and| !and.tags().is_empty());
    // Our objects have no tags.
    if rule.status() != &ExpirationStatus::Enabled || tagged {
        return Reach::Nothing;
    }
    #[expect(deprecated, reason = "rules that were made long ago have their prefix there")]
    let old = rule.prefix();
    let of_rule = and.and_then(|and| and.prefix()).or(filter.and_then(|filter| filter.prefix())).or(old);
    let by_size = filter.is_some_and(|f| f.object_size_greater_than().is_some() || f.object_size_less_than().is_some())
        || and.is_some_and(|and| and.object_size_greater_than().is_some() || and.object_size_less_than().is_some());
    match within(of_rule.unwrap_or_default(), prefix) {
        Reach::All if by_size => Reach::Some,
        reach => reach,
    }
}

/// How much of what is below `prefix` begins with `start`.
fn within(start: &str, prefix: &str) -> Reach {
    let base = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
    if base.starts_with(start) {
        return Reach::All;
    }
    let Some(rest) = start.strip_prefix(&base) else { return Reach::Nothing };
    let number = rest.split('/').next().is_some_and(|part| part.bytes().all(|b| b.is_ascii_digit()));
    match number || FOLDERS.iter().any(|folder| folder.starts_with(rest) || rest.starts_with(folder)) {
        true => Reach::Some,
        false => Reach::Nothing,
    }
}

/// What a rule does to objects that are in use: none if it leaves them readable.
pub(crate) fn harm(rule: &LifecycleRule) -> Option<String> {
    let id = rule.id().unwrap_or("without a name");
    if let Some(expiration) = rule.expiration() {
        let when = match (expiration.days(), expiration.date()) {
            (Some(days), _) => format!("after {days} days"),
            (None, Some(date)) => format!("on {date}"),
            // Markers of deleted objects only.
            (None, None) => return archives(rule, id),
        };
        return Some(format!("rule {id:?} deletes objects {when}, whatever the retention of their topics"));
    }
    archives(rule, id)
}

fn archives(rule: &LifecycleRule, id: &str) -> Option<String> {
    let away = |class: &TransitionStorageClass| {
        matches!(class, TransitionStorageClass::Glacier | TransitionStorageClass::DeepArchive)
    };
    let moved = rule.transitions().iter().find(|moved| moved.storage_class().is_some_and(away))?;
    let class = moved.storage_class().map_or("an archive", |class| class.as_str());
    Some(format!("rule {id:?} moves objects to {class}, where they cannot be read"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_reaches_what_its_prefix_covers() {
        let cases = [
            ("", "logs/prod", Reach::All),
            ("logs/", "logs/prod", Reach::All),
            ("logs/prod", "logs/prod", Reach::All),
            ("logs/prod/", "logs/prod", Reach::All),
            ("logs/production", "logs/prod", Reach::Nothing),
            ("logs/prod/0/7", "logs/prod", Reach::Some),
            ("logs/prod/meta", "logs/prod", Reach::Some),
            ("logs/prod/uploads/", "logs/prod", Reach::Nothing),
            ("tmp/", "logs/prod", Reach::Nothing),
            ("tmp/", "", Reach::Nothing),
            ("1", "", Reach::Some),
        ];
        for (rule, prefix, expected) in cases {
            assert_eq!(within(rule, prefix), expected, "{rule:?} and {prefix:?}");
        }
    }
}
