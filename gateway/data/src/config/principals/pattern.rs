//! Translates Java's regular expressions to `regex-lite`. A construct without an equivalent is an error, never a different match.

/// What `.` matches in Java, unless the `s` flag is set.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";
const POSIX_CLASSES: [(&str, &str); 13] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", r"\x00-\x7f"),
    ("Alpha", "a-zA-Z"),
    ("Digit", "0-9"),
    ("Alnum", "a-zA-Z0-9"),
    ("Punct", r"!-/:-@\[-`{-\x7e"),
    ("Graph", r"!-\x7e"),
    ("Print", r"\x20-\x7e"),
    ("Blank", r"\x20\t"),
    ("Cntrl", r"\x00-\x1f\x7f"),
    ("XDigit", "0-9a-fA-F"),
    ("Space", r"\s"),
];

pub fn from_java(pattern: &str) -> Result<String, &'static str> {
    let mut flags = pattern.split("(?").skip(1).flat_map(|rest| rest.chars().take_while(char::is_ascii_alphabetic));
    let dot = if flags.any(|flag| flag == 's') { "." } else { DOT };
    let (mut out, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(c) = take(&mut rest) {
        match c {
            '\\' => escape(&mut rest, in_class, &mut out)?,
            '[' if in_class => return Err("nested character classes are not supported"),
            '[' => {
                // A `]` at the start of a class is a literal.
                let start = ["^]", "]"].into_iter().find(|start| rest.starts_with(start)).unwrap_or_default();
                out.extend(["[", start]);
                (rest, in_class) = (&rest[start.len()..], true);
            }
            ']' => {
                out.push(c);
                in_class = false;
            }
            '.' if !in_class => out.push_str(dot),
            '*' | '+' | '?' | '}' if !in_class && rest.starts_with('+') => {
                return Err("possessive quantifiers are not supported");
            }
            _ => out.push(c),
        }
    }
    Ok(out)
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str, in_class: bool, out: &mut String) -> Result<(), &'static str> {
    match take(rest).ok_or("the pattern ends with a backslash")? {
        'Q' => {
            let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out.push_str(&regex_lite::escape(quoted));
            *rest = after;
        }
        'p' => {
            let unknown = r"only POSIX classes such as \p{Alpha} are supported";
            let (name, after) = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).ok_or(unknown)?;
            let (_, ranges) = POSIX_CLASSES.iter().find(|(known, _)| *known == name).ok_or(unknown)?;
            out.extend(if in_class { ["", ranges, ""] } else { ["[", ranges, "]"] });
            *rest = after;
        }
        'v' => return Err(r"\v is not supported"),
        // `regex-lite` reads `\<` and `\>` as word boundaries, and rejects escaped non-ASCII characters.
        c if matches!(c, '<' | '>') || !c.is_ascii() => out.push(c),
        c => out.extend(['\\', c]),
    }
    Ok(())
}

/// Removes the first character.
pub fn take(text: &mut &str) -> Option<char> {
    let c = text.chars().next()?;
    *text = &text[c.len_utf8()..];
    Some(c)
}
