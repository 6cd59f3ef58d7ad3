//! Which topics and groups are mirrored, and their names on the target.

/// Topics of a broker's own state. They mean nothing in another cluster.
const RESERVED_TOPICS: [&str; 3] = ["__*", "_confluent*", "_redpanda*"];
/// The groups of mirrors that write to the source.
const RESERVED_GROUPS: &str = "*esker-mirror-*";
const TOPIC_NAME_MAX: usize = 249;

#[derive(Clone, Debug, PartialEq)]
pub struct Names {
    topics: Vec<String>,
    groups: Vec<String>,
    exclude: Vec<String>,
    prefix: String,
}

impl Names {
    pub fn new(topics: Vec<String>, groups: Vec<String>, exclude: Vec<String>, prefix: String) -> Result<Self, String> {
        if !prefix.is_empty() && !is_topic_name(&prefix) {
            return Err(format!("the prefix {prefix:?} may contain only letters, digits, '.', '_' and '-'"));
        }
        // MirrorMaker's `.*` would silently select nothing.
        let is_regex = |pattern: &&String| *pattern == ".*" || pattern.contains(['\\', '^', '$', '|', '[', '(', '+']);
        if let Some(pattern) = topics.iter().chain(&groups).chain(&exclude).find(is_regex) {
            return Err(format!(
                "{pattern:?} looks like a regular expression: patterns have only the wildcards * and ?"
            ));
        }
        Ok(Self { topics, groups, exclude, prefix })
    }

    /// A reserved topic is mirrored only if `topics` names it without a wildcard.
    pub fn has_topic(&self, name: &str) -> bool {
        let is_reserved = RESERVED_TOPICS.iter().any(|pattern| matches(pattern, name));
        let selects = |pattern: &String| if is_reserved { pattern == name } else { matches(pattern, name) };
        self.topics.iter().any(selects) && !matches_any(&self.exclude, name)
    }

    pub fn has_group(&self, name: &str) -> bool {
        matches_any(&self.groups, name) && !matches_any(&self.exclude, name) && !matches(RESERVED_GROUPS, name)
    }

    pub fn topic_patterns(&self) -> &[String] {
        &self.topics
    }

    pub fn group_patterns(&self) -> &[String] {
        &self.groups
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    pub fn on_target(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// The source's name of a topic of the target, if this mirror covers it.
    pub fn topic_at_source<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_prefix(&self.prefix).filter(|name| self.has_topic(name))
    }
}

pub fn is_topic_name(name: &str) -> bool {
    (1..=TOPIC_NAME_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

pub fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name))
}

/// `*` matches any text and `?` one byte. Takes at most the product of the two lengths in steps.
pub fn matches(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.as_bytes(), name.as_bytes());
    let (mut p, mut n, mut star) = (0, 0, None);
    while n < name.len() {
        match (pattern.get(p), star) {
            (Some(b'*'), _) => {
                p += 1;
                star = Some((p, n));
            }
            (Some(c), _) if *c == b'?' || *c == name[n] => (p, n) = (p + 1, n + 1),
            (_, Some((after, from))) => {
                (p, n) = (after, from + 1);
                star = Some((p, n));
            }
            (_, None) => return false,
        }
    }
    pattern[p..].iter().all(|c| *c == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[&str]) -> Vec<String> {
        items.iter().map(|item| (*item).to_owned()).collect()
    }

    #[test]
    fn wildcards_match_whole_names() {
        for (pattern, name) in [("*", ""), ("orders-*", "orders-"), ("*a*b", "xaabab"), ("a?c", "abc"), ("a**", "a")] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("orders", "orders-eu"), ("*a*b", "xaaba"), ("a?c", "ac"), ("", "a"), ("a.b", "axb")] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn reserved_topics_are_selected_only_by_name() {
        let names = Names::new(list(&["*", "__mine"]), list(&["*"]), list(&["tmp-*"]), "red.".to_owned());
        let names = names.expect("valid");
        let selected = ["_schemas", "__mine", "__consumer_offsets", "tmp-1"].map(|name| names.has_topic(name));
        assert_eq!(selected, [true, true, false, false]);
        assert_eq!(
            ["billing", "tmp-1", "esker-mirror-default"].map(|name| names.has_group(name)),
            [true, false, false]
        );
        assert_eq!((names.topic_at_source("red.a"), names.topic_at_source("a")), (Some("a"), None));
    }
}
