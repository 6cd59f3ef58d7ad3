//! The value of `sasl.jaas.config`: `MODULE FLAG option="value" ...;`

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// The options of the login module. Errors never quote the text, which holds a password.
pub fn options(text: &str) -> Result<BTreeMap<String, String>, String> {
    let malformed = |what: &str| {
        format!(
            "sasl.jaas.config {what}; expected MODULE required username=\"...\" password=\"...\"; with a backslash \
             at the end of each line that is continued"
        )
    };
    if text.contains("=\u{201c}") || text.contains("=\u{2018}") {
        return Err(malformed("has typographic quotes"));
    }
    let mut chars = text.chars().peekable();
    let (_module, flag) = (word(&mut chars), word(&mut chars).to_ascii_lowercase());
    if !["required", "requisite", "sufficient", "optional"].contains(&flag.as_str()) {
        return Err(malformed("does not start with a login module and its flag"));
    }
    let mut options = BTreeMap::new();
    loop {
        let key = word(&mut chars);
        match chars.next() {
            None | Some(';') if key.is_empty() => return Ok(options),
            Some('=') if !key.is_empty() => {}
            _ => return Err(malformed("has an option without a value")),
        }
        skip_spaces(&mut chars);
        let value = match chars.next_if(|c| matches!(c, '"' | '\'')) {
            Some(quote) => quoted(&mut chars, quote).ok_or_else(|| malformed("has a quote that is not closed"))?,
            None => word(&mut chars),
        };
        options.insert(key, value);
    }
}

fn skip_spaces(chars: &mut Peekable<Chars<'_>>) {
    while chars.next_if(|c| c.is_whitespace()).is_some() {}
}

/// Also skips the spaces around the word.
fn word(chars: &mut Peekable<Chars<'_>>) -> String {
    skip_spaces(chars);
    let word = std::iter::from_fn(|| chars.next_if(|c| !c.is_whitespace() && !matches!(c, '=' | ';'))).collect();
    skip_spaces(chars);
    word
}

fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut value = String::new();
    loop {
        value.push(match chars.next()? {
            c if c == quote => return Some(value),
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            c => c,
        });
    }
}
