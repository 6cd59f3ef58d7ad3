//! Kafka's `ssl.principal.mapping.rules`.

use regex_lite::Regex;

use super::pattern::{from_java, take};

#[derive(Clone, Debug)]
pub enum Rule {
    Default,
    Replace {
        /// Must match the whole subject for the rule to apply.
        whole: Regex,
        /// The same pattern without anchors: Kafka then replaces every match, and the first may be shorter than the subject.
        search: Regex,
        replacement: Vec<Part>,
        case: Option<fn(&str) -> String>,
    },
}

#[derive(Clone, Debug)]
pub enum Part {
    Literal(char),
    Group(usize),
}

impl Rule {
    /// Parses rules that are separated by commas.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return Ok(rules);
            }
            rules.push(Self::parse(&mut rest)?);
            if rest.trim_start().chars().next().is_some_and(|c| c != ',') {
                return Err(format!("unexpected {rest:?} after a rule: only L, U or a comma can follow"));
            }
        }
    }

    fn parse(rest: &mut &str) -> Result<Self, String> {
        if let Some(after) = rest.strip_prefix("DEFAULT") {
            *rest = after;
            return Ok(Self::Default);
        }
        let form = "expected DEFAULT or RULE:pattern/replacement/";
        let (pattern, after) = rest.strip_prefix("RULE:").and_then(split_at_slash).ok_or(form)?;
        let (replacement, after) = split_at_slash(after).ok_or(form)?;
        let case: Option<fn(&str) -> String> = match after.chars().next() {
            Some('L') => Some(str::to_lowercase),
            Some('U') => Some(str::to_uppercase),
            _ => None,
        };
        *rest = &after[usize::from(case.is_some())..];
        let pattern = from_java(pattern)?;
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| format!("unsupported pattern: {error}"));
        let (search, whole) = (compile(&pattern)?, compile(&format!(r"\A(?:{pattern})\z"))?);
        Ok(Self::Replace { replacement: parts(replacement, &search)?, whole, search, case })
    }

    /// None: the rule does not match.
    pub fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { whole, search, replacement, case } = self else { return Some(subject.to_owned()) };
        if !whole.is_match(subject) {
            return None;
        }
        // Unlike `Regex::replace_all`, Java also replaces an empty match that directly follows another match.
        let (mut name, mut copied, mut from) = (String::new(), 0, Some(0));
        while let Some(groups) = from.and_then(|from| search.captures_at(subject, from)) {
            let found = groups.get(0)?;
            name.push_str(&subject[copied..found.start()]);
            for part in replacement {
                match part {
                    Part::Literal(c) => name.push(*c),
                    Part::Group(index) => name.push_str(groups.get(*index).map_or("", |group| group.as_str())),
                }
            }
            copied = found.end();
            from = match found.is_empty() {
                true => subject[copied..].chars().next().map(|c| copied + c.len_utf8()),
                false => Some(copied),
            };
        }
        name.push_str(&subject[copied..]);
        Some(case.map_or_else(|| name.clone(), |convert| convert(&name)))
    }
}

/// At the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut rest = text;
    loop {
        match take(&mut rest)? {
            '\\' => _ = take(&mut rest),
            '/' => return Some((&text[..text.len() - rest.len() - 1], rest)),
            _ => {}
        }
    }
}

/// Parses a replacement: `$1`, `${name}`, and backslash escapes. A reference to a group that does not exist is literal text.
fn parts(mut rest: &str, pattern: &Regex) -> Result<Vec<Part>, String> {
    let (mut parts, groups) = (Vec::new(), pattern.captures_len());
    while let Some(c) = take(&mut rest) {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let part = match c {
            '\\' => Part::Literal(take(&mut rest).unwrap_or(c)),
            '$' if rest.starts_with('{') => {
                let (name, after) = rest[1..].split_once('}').ok_or("the replacement has ${ without }")?;
                let index = pattern.capture_names().position(|known| known == Some(name));
                rest = after;
                Part::Group(index.ok_or_else(|| format!("the pattern has no group named {name:?}"))?)
            }
            '$' => {
                // The longest run of digits that is the number of a group.
                let group = |len: usize| Some((rest[..len].parse().ok().filter(|index| *index < groups)?, len));
                match (1..=digits).rev().find_map(group) {
                    Some((index, len)) => {
                        rest = &rest[len..];
                        Part::Group(index)
                    }
                    None if digits > 0 && groups == 1 => {
                        return Err("the replacement refers to a group, but the pattern has none".to_owned());
                    }
                    None => Part::Literal(c),
                }
            }
            _ => Part::Literal(c),
        };
        parts.push(part);
    }
    Ok(parts)
}
