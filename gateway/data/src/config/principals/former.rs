//! Principals as they are before `cluster.version` 8, which differ from Kafka's for some subjects and rules. ACLs name them, and
//! gateways of both releases must agree during an upgrade, so this code must not change.

use regex_lite::Regex;
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

use super::subject::KEYWORDS;

#[derive(Debug)]
pub struct FormerRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { pattern: Regex, replacement: String, case: fn(&str) -> String },
}

impl FormerRules {
    /// None: earlier releases rejected these rules.
    pub fn new(rules: &[String]) -> Option<Self> {
        rules.iter().map(|text| rule(text)).collect::<Option<_>>().map(Self)
    }

    pub fn name(&self, subject: &X509Name<'_>) -> Option<String> {
        let mut rdns: Vec<String> =
            subject.iter_rdn().map(|rdn| rdn.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
        rdns.reverse();
        let subject = rdns.join(",");
        let apply = |rule: &Rule| match rule {
            Rule::Default => Some(subject.clone()),
            Rule::Replace { pattern, replacement, case } => {
                let whole = pattern.find(&subject).is_some_and(|found| found.len() == subject.len());
                whole.then(|| case(&pattern.replace(&subject, replacement)))
            }
        };
        let name = if self.0.is_empty() { apply(&Rule::Default) } else { self.0.iter().find_map(apply) };
        name.filter(|name| !name.is_empty())
    }
}

fn rule(text: &str) -> Option<Rule> {
    if text == "DEFAULT" {
        return Some(Rule::Default);
    }
    let [pattern, replacement, case] = text.strip_prefix("RULE:")?.split('/').collect::<Vec<_>>()[..] else {
        return None;
    };
    let case: fn(&str) -> String = match case {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return None,
    };
    Some(Rule::Replace {
        pattern: Regex::new(&format!("^(?:{pattern})$")).ok()?,
        replacement: braced(replacement),
        case,
    })
}

/// `$1` of Java is `${1}` here: what follows is not part of the number.
fn braced(replacement: &str) -> String {
    let (mut out, mut rest) = (String::new(), replacement);
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        match after.chars().next().filter(char::is_ascii_digit) {
            Some(digit) => out.push_str(&format!("${{{digit}}}")),
            None => out.push_str("$$"),
        }
        rest = after.strip_prefix(|c: char| c.is_ascii_digit()).unwrap_or(after);
    }
    out + rest
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let kind = attribute.attr_type().to_id_string();
    let word = KEYWORDS.iter().find(|(id, _)| *id == kind).map(|(_, word)| *word);
    match (word, attribute.as_str()) {
        (Some(word), Ok(text)) => format!("{word}={}", escaped(text)),
        _ => {
            let value = attribute.attr_value();
            let head = [value.tag().0 as u8, value.data.len().min(127) as u8];
            let hex: String = head.iter().chain(value.data).map(|byte| format!("{byte:02x}")).collect();
            format!("{kind}=#{hex}")
        }
    }
}

fn escaped(text: &str) -> String {
    let last = text.chars().count().saturating_sub(1);
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.chars().enumerate() {
        let at_edge = (c == ' ' && (at == 0 || at == last)) || (c == '#' && at == 0);
        if at_edge || matches!(c, ',' | '+' | '"' | '\\' | '<' | '>' | ';') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}
