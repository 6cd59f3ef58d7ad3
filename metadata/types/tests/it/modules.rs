//! The top-level modules of a crate import each other in one direction: who changes one has to look at those above it, and at no
//! others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::workspace::{files, manifests, read, relative, root};

/// The modules that are part of a cycle today, by crate. The list must be exact, and may only shrink.
const KNOWN_CYCLES: &[(&str, &str)] = &[
    ("bench/sim", "bookie client expiry gateway machines metadata mirror nemesis network objects plan run"),
    ("bench/sim", "transactions world zones"),
    ("bookie/client", "client connection fences"),
    ("gateway/client", "call cluster"),
    ("gateway/kafka", "api header"),
    ("gateway/mirror", "config error source"),
    ("gateway/quic", "room socket"),
    ("metadata", "addresses cookie raft"),
    ("metadata/core", "apply broker_settings bucket change command copies deletion group_settings mirror queues"),
    ("metadata/core", "read_only records reply restore rights settings state trash"),
];

/// By module, the modules that it imports, each with a file in which it does.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

#[test]
fn modules_import_each_other_in_no_circle() {
    let mut wrong = Vec::new();
    for manifest in manifests() {
        let imports = imports(&format!("{}/src", manifest.folder));
        let known = KNOWN_CYCLES.iter().filter(|(folder, _)| *folder == manifest.folder);
        let mut known: BTreeSet<&str> = known.flat_map(|(_, modules)| modules.split_whitespace()).collect();
        for cycle in imports.keys().filter_map(|module| cycle_from(&imports, module)) {
            if !known.remove(cycle[0].as_str()) {
                let step = |(from, to): (&String, &String)| format!("  {from} imports {to} in {}", imports[from][to]);
                let steps: Vec<String> = cycle.iter().zip(cycle.iter().cycle().skip(1)).map(step).collect();
                wrong.push(format!("{}: {} is part of a cycle:\n{}", manifest.folder, cycle[0], steps.join("\n")));
            }
        }
        wrong.extend(known.iter().map(|module| format!("{}: remove {module} from KNOWN_CYCLES", manifest.folder)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn imports(folder: &str) -> Imports {
    let dir = root().join(folder);
    let in_module = |path: &std::path::PathBuf| {
        let name = relative(path);
        let inside = name.strip_prefix(folder)?.strip_prefix('/')?.strip_suffix(".rs")?;
        let module: Vec<String> = inside.split('/').filter(|part| *part != "mod").map(str::to_owned).collect();
        let is_test = module.iter().any(|part| part.ends_with("tests"));
        (!is_test).then(|| (module, name, read(path)))
    };
    let all: Vec<(Vec<String>, String, String)> = files(&dir, ".rs").iter().filter_map(in_module).collect();
    let (tops, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|(module, ..)| is_top(&module[0]));
    let names: BTreeSet<&str> = others.iter().map(|(module, ..)| module[0].as_str()).collect();
    let passed_on: BTreeMap<&str, &str> = tops.iter().flat_map(|(.., text)| passed_on(&tokens(text))).collect();
    let mut imports = Imports::new();
    for (module, file, text) in &others {
        for name in from_the_top(module, &tokens(text)) {
            let name = passed_on.get(name).copied().unwrap_or(name);
            if names.contains(name) && name != module[0] {
                imports.entry(module[0].clone()).or_default().entry(name.to_owned()).or_insert_with(|| file.clone());
            }
        }
    }
    imports
}

fn is_top(module: &str) -> bool {
    matches!(module, "lib" | "main")
}

/// What the crate's top gives on under its own name, with the module that it comes from.
fn passed_on<'a>(tokens: &[&'a str]) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    for at in (0..tokens.len()).filter(|at| tokens[*at] == "use") {
        let statement = &tokens[at + 1..];
        let statement = &statement[..statement.iter().position(|token| *token == ";").unwrap_or(statement.len())];
        let Some(module) = statement.iter().find(|token| is_word(token) && !matches!(**token, "crate" | "self")) else {
            continue;
        };
        let ends = statement.iter().zip(statement.iter().skip(1).chain([&";"]));
        let names = ends.filter(|(name, next)| is_word(name) && matches!(**next, "," | "}" | ";"));
        found.extend(names.map(|(name, _)| (*name, *module)));
    }
    found
}

/// The names at the crate's top that a file uses: what follows `crate::`, or as many `super::` as lead there.
fn from_the_top<'a>(file: &[String], tokens: &[&'a str]) -> Vec<&'a str> {
    let (mut found, mut depth, mut at) = (Vec::new(), 0, 0);
    // Depths at which modules inside the file begin.
    let mut inner: Vec<usize> = Vec::new();
    while at < tokens.len() {
        match tokens[at..] {
            ["#", "[", "cfg", "(", "test", ")", "]", ..] => {
                at = end_of_item(tokens, at + 7);
                continue;
            }
            ["mod", _, "{", ..] => inner.push(depth),
            ["{", ..] => depth += 1,
            ["}", ..] => {
                depth -= 1;
                inner.pop_if(|begun| *begun == depth);
            }
            ["crate" | "super", "::", ..] if at == 0 || tokens[at - 1] != "::" => {
                let mut left = if tokens[at] == "crate" { 0 } else { file.len() + inner.len() };
                while let ["super", "::", ..] = tokens[at..] {
                    (left, at) = (left - 1, at + 2);
                }
                at += if tokens[at] == "crate" { 2 } else { 0 };
                if left == 0 {
                    found.extend(firsts(&tokens[at..]));
                }
                continue;
            }
            _ => {}
        }
        at += 1;
    }
    found
}

/// The first names of a path: one, or those of a list in braces.
fn firsts<'a>(path: &[&'a str]) -> Vec<&'a str> {
    if path.first() != Some(&"{") {
        return path.first().copied().into_iter().collect();
    }
    let (mut found, mut depth) = (Vec::new(), 0);
    for pair in path.windows(2) {
        match pair[0] {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        match depth {
            0 => break,
            1 if matches!(pair[0], "{" | ",") => found.push(pair[1]),
            _ => {}
        }
    }
    found
}

/// Behind the item that begins at `at`: its semicolon, or its block.
fn end_of_item(tokens: &[&str], at: usize) -> usize {
    let mut depth = 0;
    for (offset, token) in tokens[at..].iter().enumerate() {
        match *token {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 && matches!(*token, ";" | "}") {
            return at + offset + 1;
        }
    }
    tokens.len()
}

fn is_word(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
}

/// Words, `::` and single marks, without comments and without what stands in quotes.
fn tokens(text: &str) -> Vec<&str> {
    let (mut found, mut rest) = (Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        let until = |end: &str, from: usize| rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len());
        let mut len = first.len_utf8();
        match first {
            '/' if rest.starts_with("//") => len = until("\n", 0),
            '/' if rest.starts_with("/*") => len = until("*/", 2),
            '"' => len = quoted(rest),
            // A character, not a lifetime.
            '\'' if rest.starts_with("'\\") => len = until("'", 3),
            '\'' if rest.chars().nth(2) == Some('\'') => len = until("'", 1),
            _ if is_word(rest) => {
                len = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
                let marks = rest[len..].len() - rest[len..].trim_start_matches('#').len();
                match &rest[..len] {
                    "r" | "br" if rest[len + marks..].starts_with('"') => {
                        len = until(&format!("\"{}", "#".repeat(marks)), len + marks + 1);
                    }
                    word => found.push(word),
                }
            }
            ':' if rest.starts_with("::") => {
                len = 2;
                found.push("::");
            }
            _ if first.is_whitespace() => {}
            _ => found.push(&rest[..len]),
        }
        rest = &rest[len..];
    }
    found
}

/// Length of the text in quotes at the beginning.
fn quoted(text: &str) -> usize {
    let mut inside = text.char_indices().skip(1);
    while let Some((at, c)) = inside.next() {
        match c {
            '\\' => drop(inside.next()),
            '"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// In the order of imports; the last one imports the first.
fn cycle_from(imports: &Imports, start: &String) -> Option<Vec<String>> {
    let mut paths = VecDeque::from([vec![start.clone()]]);
    let mut seen = BTreeSet::new();
    while let Some(path) = paths.pop_front() {
        for next in imports.get(path.last()?)?.keys() {
            if next == start {
                return Some(path);
            }
            if imports.contains_key(next) && seen.insert(next) {
                paths.push_back(path.iter().chain([next]).cloned().collect());
            }
        }
    }
    None
}

#[test]
fn imports_are_seen_however_they_are_written() {
    let text = r##"
        use crate::{a::{X, x}, b as other}; // crate::not
        use super::{not, c::Y};
        fn f() -> crate::e::Z { g("crate::not \" crate::not", '"', r#"crate::"not"#, crate::f::w) }
        mod inner { use super::super::not; use super::super::super::g; pub(crate) fn h<'a>() {} }
        use super::super::h;
        #[cfg(test)]
        mod tests { use crate::not; }
        use crate::i;
    "##;
    let module = ["top".to_owned(), "file".to_owned()];
    assert_eq!(from_the_top(&module, &tokens(text)), ["a", "b", "e", "f", "g", "h", "i"]);
    let top = tokens("mod a; pub use a::{X, y::Z as W}; use crate::b::V;");
    assert_eq!(passed_on(&top), [("X", "a"), ("W", "a"), ("V", "b")]);
}
