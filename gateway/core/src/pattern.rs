//! Regular expressions from clients, which must match a whole name.

use regex_lite::{Regex, RegexBuilder};

/// Memory of a compiled pattern. The syntax has no backtracking, so matching takes linear time.
const SIZE_MAX: usize = 256 << 10;

/// # Errors
/// Why the pattern is invalid.
pub fn whole_name(pattern: &str) -> Result<Regex, String> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(SIZE_MAX).nest_limit(64).build();
    // Alone first: unbalanced parentheses would pair with those of the anchors.
    let anchored = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    anchored.map_err(|error| format!("invalid regular expression {pattern:?}: {error}"))
}
