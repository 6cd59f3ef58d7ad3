//! `esker config show`: keys with their values and the reason for each, as a file that could be used at once. Operators change
//! a part of them, which stands there by itself; the others on request.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Result;
use toml::{Table, Value};

use super::keys::{Key, known};
use super::layers::{Layers, load, value_at};
use super::{RoleConfig, place};

/// The defaults, or what the file of `layers` makes of them: its own keys are always shown.
pub fn show<C: RoleConfig>(layers: &Layers, all: bool) -> Result<String> {
    let values = Table::try_from(load::<C>(layers)?)?;
    let file = layers.file.as_deref().map(place::read).transpose()?.map_or_else(Table::new, |(_, table)| table);
    let keys = known::<C>();
    let mut leaves = Vec::new();
    collect(&mut leaves, &keys, "");
    let idle = C::IDLE.concat();
    leaves.retain(|(path, _)| idle.iter().all(|(key, _)| key != path));
    let chosen = leaves.iter().filter(|(path, ranked)| all || *ranked || value_at(&file, path).is_some());
    let mut chosen: BTreeSet<&str> = chosen.map(|(path, _)| path.as_str()).collect();

    // A table that stands there in part may have other defaults than one that is left out: the text must mean what it shows.
    let read_back = Table::try_from(written(&keys, &values, &chosen).parse::<Table>()?.try_into::<C>()?)?;
    let changed = leaves.iter().filter(|(path, _)| value_at(&read_back, path) != value_at(&values, path));
    chosen.extend(changed.map(|(path, _)| path.as_str()));

    let mut out = written(&keys, &values, &chosen);
    let more = leaves.len() - chosen.len();
    if more > 0 {
        let _ = writeln!(out, "# `--all` shows {more} more keys, which few need to change");
    }
    Ok(out)
}

/// The paths of all keys that are no tables, and whether operators change them.
pub(super) fn collect(leaves: &mut Vec<(String, bool)>, keys: &[Key], above: &str) {
    for key in keys {
        let path = format!("{above}{}", key.name);
        match &key.below {
            Some(below) => collect(leaves, below, &format!("{path}.")),
            None => leaves.push((path, key.ranked)),
        }
    }
}

fn written(keys: &[Key], values: &Table, chosen: &BTreeSet<&str>) -> String {
    let mut out = String::new();
    table(&mut out, keys, values, chosen, "");
    out
}

/// Plain keys before tables: TOML gives everything behind a `[table]` line to that table.
fn table(out: &mut String, keys: &[Key], values: &Table, chosen: &BTreeSet<&str>, above: &str) {
    let plain = keys.iter().filter(|key| key.below.is_none());
    for key in plain.filter(|key| chosen.contains(format!("{above}{}", key.name).as_str())) {
        comment(out, &key.doc);
        let _ = match values.get(&key.name) {
            Some(value) => writeln!(out, "{} = {value}", key.name),
            None => writeln!(out, "# {} =", key.name),
        };
        out.push('\n');
    }
    for key in keys {
        let Some(below) = &key.below else { continue };
        let path = format!("{above}{}", key.name);
        let inside = format!("{path}.");
        if !chosen.iter().any(|chosen| chosen.starts_with(&inside)) {
            continue;
        }
        comment(out, &key.doc);
        let (empty, values) = (Table::new(), values.get(&key.name).and_then(Value::as_table));
        let _ = match values {
            Some(_) => writeln!(out, "[{path}]"),
            None => writeln!(out, "# [{path}]"),
        };
        table(out, below, values.unwrap_or(&empty), chosen, &inside);
    }
}

fn comment(out: &mut String, doc: &str) {
    for line in doc.lines() {
        let _ = writeln!(out, "# {line}");
    }
}
