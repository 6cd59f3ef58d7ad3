//! Where a setting was written: a mistake is told with the place to mend.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use toml::Table;
use toml::de::{DeTable, DeValue};

use super::layers::{Layers, variable_path};

/// Reads a file. What is no TOML is told with its line.
pub fn read(path: &Path) -> Result<(String, Table)> {
    let text = esker_text::read(path).with_context(|| format!("can't read {}", path.display()))?;
    match text.parse::<Table>() {
        Ok(table) => Ok((text, table)),
        Err(error) => {
            let position = error.span().map_or(0, |span| span.start);
            let hint = esker_text::pasted_hint(&text, position).map(|hint| format!("; {hint}")).unwrap_or_default();
            Err(anyhow!("{}: line {}: {}{hint}", path.display(), line_at(&text, position), error.message()))
        }
    }
}

/// The place that `key` has its value from, in words; `text` is the file's. Of what stands nowhere, the file itself.
pub fn of(key: &str, layers: &Layers, text: &str) -> String {
    let same = |path: &[String]| path.join(".") == key;
    let set = |text: &&String| text.split_once('=').is_some_and(|(name, _)| name.trim() == key);
    if let Some(text) = layers.sets.iter().rfind(set) {
        return format!("--set {text}");
    }
    if let Some((name, _)) =
        layers.environment.iter().find(|(name, _)| variable_path(name).is_some_and(|path| same(&path)))
    {
        return format!("environment variable {name}");
    }
    let Some(file) = &layers.file else { return "configuration".to_owned() };
    match line_of(text, key) {
        Some(line) => format!("{}: line {line}", file.display()),
        None => file.display().to_string(),
    }
}

/// From 1.
fn line_at(text: &str, position: usize) -> usize {
    1 + text.bytes().take(position).filter(|byte| *byte == b'\n').count()
}

fn line_of(text: &str, key: &str) -> Option<usize> {
    let document = DeTable::parse(text).ok()?;
    let (mut table, mut found) = (document.get_ref(), None);
    for part in key.split('.') {
        let (name, value) = table.iter().find(|(name, _)| name.get_ref() == part)?;
        found = Some(name.span().start);
        match value.get_ref() {
            DeValue::Table(below) => table = below,
            _ => break,
        }
    }
    found.map(|position| line_at(text, position))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_that_counts_is_told() {
        let text = "# comment\n[bookie]\nnode-name = \"b\"\n\n[bookie.journal]\ngroup-bytes = 5\n";
        let mut layers = Layers { file: Some("b.toml".into()), ..Layers::default() };
        assert_eq!(of("bookie.node-name", &layers, text), "b.toml: line 3");
        assert_eq!(of("bookie.journal.group-bytes", &layers, text), "b.toml: line 6");
        assert_eq!(of("bookie.listen", &layers, text), "b.toml");
        layers.environment = vec![("ESKER_BOOKIE__NODE_NAME".to_owned(), "c".to_owned())];
        assert_eq!(of("bookie.node-name", &layers, text), "environment variable ESKER_BOOKIE__NODE_NAME");
        layers.sets = vec!["bookie.node-name=d".to_owned(), "bookie.node-name = e".to_owned()];
        assert_eq!(of("bookie.node-name", &layers, text), "--set bookie.node-name = e");
    }
}
