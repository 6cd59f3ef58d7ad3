//! `cleanup.policy`, a list of up to two words.

use super::not_one_of;
use crate::records::CleanupPolicy;
use crate::reply::Reject;
use crate::wire::Chosen;

pub(super) fn name(policy: CleanupPolicy) -> &'static str {
    match policy {
        CleanupPolicy::Delete => "delete",
        CleanupPolicy::Compact => "compact",
        CleanupPolicy::CompactDelete => "compact,delete",
        CleanupPolicy::Keep => "",
    }
}

pub(super) fn choice(_name: &str, value: Option<&str>) -> Result<Chosen<CleanupPolicy>, Reject> {
    value.map(parse).transpose().map(Chosen)
}

fn parse(text: &str) -> Result<CleanupPolicy, Reject> {
    if text.trim().is_empty() {
        return Ok(CleanupPolicy::Keep);
    }
    let (mut compact, mut delete) = (false, false);
    for word in text.split(',') {
        match word.trim() {
            "compact" => compact = true,
            "delete" => delete = true,
            _ => return Err(not_one_of("cleanup.policy", text, "delete, compact, compact,delete or empty")),
        }
    }
    Ok(match (compact, delete) {
        (true, true) => CleanupPolicy::CompactDelete,
        (true, false) => CleanupPolicy::Compact,
        (false, _) => CleanupPolicy::Delete,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_count_in_any_order() {
        for (text, policy) in [
            ("", CleanupPolicy::Keep),
            ("delete", CleanupPolicy::Delete),
            ("compact", CleanupPolicy::Compact),
            ("compact,delete", CleanupPolicy::CompactDelete),
            ("delete, compact", CleanupPolicy::CompactDelete),
            ("compact,compact", CleanupPolicy::Compact),
        ] {
            assert_eq!(parse(text), Ok(policy), "{text}");
            assert_eq!(parse(name(policy)), Ok(policy));
        }
        for text in [",", "compact,", "Compact", "none", "compact delete"] {
            let refused = parse(text).expect_err(text);
            assert!(refused.reason.contains("cleanup.policy"), "{}", refused.reason);
        }
    }
}
