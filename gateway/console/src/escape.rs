//! Escapes text for HTML, and makes invisible characters visible.

use std::fmt::{self, Write};

use askama::filters::Escaper;
use esker_display::text::hides;

/// For everything that templates are given: see `askama.toml`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plain;

impl Escaper for Plain {
    fn write_escaped_str<W: Write>(&self, mut dest: W, string: &str) -> fmt::Result {
        let mut written = 0;
        for (at, c) in string.char_indices() {
            let entity = match c {
                '<' => "&lt;",
                '>' => "&gt;",
                '&' => "&amp;",
                '"' => "&quot;",
                '\'' => "&#39;",
                _ if hides(c) => "",
                _ => continue,
            };
            dest.write_str(&string[written..at])?;
            written = at + c.len_utf8();
            match entity {
                "" => write!(dest, "{}", c.escape_default())?,
                entity => dest.write_str(entity)?,
            }
        }
        dest.write_str(&string[written..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let mut out = String::new();
        Plain.write_escaped_str(&mut out, text).expect("fits");
        out
    }

    #[test]
    fn text_stays_text_and_nothing_hides_in_it() {
        assert_eq!(
            shown("<img src=x onerror='a(\"b\")'>&"),
            "&lt;img src=x onerror=&#39;a(&quot;b&quot;)&#39;&gt;&amp;"
        );
        assert_eq!(shown("gr\u{fc}n \u{1f469}\u{200d}\u{1f680}\n\tx"), "gr\u{fc}n \u{1f469}\u{200d}\u{1f680}\n\tx");
        assert_eq!(shown("a\u{202e}b\0c\u{1b}[31m\r"), "a\\u{202e}b\\u{0}c\\u{1b}[31m\\r");
        assert_eq!(shown("\u{e0041}\u{feff}\u{85}"), "\\u{e0041}\\u{feff}\\u{85}");
    }
}
