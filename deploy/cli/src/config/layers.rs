//! Puts the layers of a configuration together and reports mistakes by key.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use toml::{Table, Value};

use super::keys::{Key, known, nearest};
use super::place;
use super::{Idle, RoleConfig};

/// Where a role's settings come from; a later layer wins.
#[derive(Default)]
pub struct Layers {
    pub file: Option<PathBuf>,
    /// `(NAME, value)` of the process environment.
    pub environment: Vec<(String, String)>,
    /// `a.b=c`
    pub sets: Vec<String>,
}

impl Layers {
    pub fn new(file: Option<PathBuf>, sets: Vec<String>) -> Self {
        Self { file, environment: std::env::vars().collect(), sets }
    }
}

/// Reads, checks and validates. Every error is one line that names the key.
pub fn load<C: RoleConfig>(layers: &Layers) -> Result<C> {
    let (text, mut table) = match &layers.file {
        Some(path) => place::read(path)?,
        None => (String::new(), Table::new()),
    };
    let keys = known::<C>();
    check_names(&table, &keys, "").map_err(|(key, why)| anyhow!("{}: {why}", place::of(&key, layers, &text)))?;
    for (name, value) in &layers.environment {
        let Some(path) = variable_path(name) else { continue };
        // One environment may serve several roles: what belongs to another is not for us.
        if OTHER_TABLES.contains(&path[0].as_str()) && keys.iter().all(|key| key.name != path[0]) {
            continue;
        }
        set(&mut table, &path, value, &keys).with_context(|| format!("environment variable {name}"))?;
    }
    for text in &layers.sets {
        let (key, value) = text.split_once('=').ok_or_else(|| anyhow!("--set {text}: write key=value"))?;
        let path: Vec<String> = key.trim().split('.').map(str::to_owned).collect();
        set(&mut table, &path, value, &keys).with_context(|| format!("--set {text}"))?;
    }
    if let Some(warning) = idle(&table, &C::IDLE.concat(), |key| place::of(key, layers, &text)) {
        eprintln!("{warning}");
    }
    let mut config: C = serde_path_to_error::deserialize(Value::Table(table)).map_err(|error| {
        let (key, why) = (error.path().to_string(), error.inner().to_string());
        // An element of a list stands where the list does.
        let place = place::of(key.split('[').next().unwrap_or_default(), layers, &text);
        anyhow!("{place}: key `{key}`: {}", why.trim().replace('\n', " "))
    })?;
    config.complete();
    config.validate().map_err(|why| anyhow!("{}: {why}", place::of(&key_of(&why), layers, &text)))?;
    Ok(config)
}

/// The key that a role complains of: `[table] key must be ...`.
fn key_of(complaint: &str) -> String {
    let (table, rest) = complaint.strip_prefix('[').and_then(|rest| rest.split_once("] ")).unwrap_or(("", complaint));
    let word = rest.split_whitespace().next().unwrap_or_default().trim_matches('`');
    match table.is_empty() || word.starts_with(&format!("{table}.")) {
        true => word.to_owned(),
        false => format!("{table}.{word}"),
    }
}

/// What to say of keys that were set and do nothing, with the place of each; none if there are none.
fn idle(table: &Table, idle: &[Idle], place: impl Fn(&str) -> String) -> Option<String> {
    let set = idle.iter().filter(|(key, _)| value_at(table, key).is_some());
    let told: Vec<String> = set.map(|(key, why)| format!("`{key}` ({}; {why})", place(key))).collect();
    (!told.is_empty()).then(|| format!("these keys have no effect here: {}", told.join(", ")))
}

pub(super) fn value_at<'a>(table: &'a Table, path: &str) -> Option<&'a Value> {
    let mut parts = path.split('.');
    let first = parts.next().and_then(|name| table.get(name))?;
    parts.try_fold(first, |value, name| value.get(name))
}

/// Top-level tables of some role's configuration.
const OTHER_TABLES: [&str; 4] = ["node", "metadata", "bookie", "gateway"];

/// `ESKER_BOOKIE__JOURNAL__GROUP_BYTES` is the key `bookie.journal.group-bytes`; a name without `__` is not a key.
pub(super) fn variable_path(name: &str) -> Option<Vec<String>> {
    let rest = name.strip_prefix("ESKER_")?;
    rest.contains("__").then(|| rest.split("__").map(|part| part.to_lowercase().replace('_', "-")).collect())
}

/// On a mistake the whole key, and what is wrong with it.
fn check_names(table: &Table, keys: &[Key], above: &str) -> Result<(), (String, anyhow::Error)> {
    for (name, value) in table {
        let Some(key) = keys.iter().find(|key| key.name == *name) else {
            let path = format!("{above}{name}");
            let why = unknown(&path, name, keys);
            return Err((path, why));
        };
        if let (Value::Table(inner), Some(below)) = (value, &key.below) {
            check_names(inner, below, &format!("{above}{name}."))?;
        }
        if let (Value::Table(named), Some(each)) = (value, &key.each) {
            for (word, table) in named.iter().filter_map(|(word, value)| Some((word, value.as_table()?))) {
                check_names(table, each, &format!("{above}{name}.{word}."))?;
            }
        }
    }
    Ok(())
}

fn unknown(path: &str, name: &str, keys: &[Key]) -> anyhow::Error {
    match nearest(name, keys.iter().map(|key| key.name.as_str())) {
        Some(right) => anyhow!("unknown key `{path}`; did you mean `{right}`?"),
        None => anyhow!("unknown key `{path}`; `esker config show --all` lists them"),
    }
}

fn set(table: &mut Table, path: &[String], value: &str, keys: &[Key]) -> Result<()> {
    let (Some(name), rest) = (path.first(), path.get(1..).unwrap_or_default()) else { bail!("the key is empty") };
    let Some(key) = keys.iter().find(|key| key.name == *name) else { return Err(unknown(name, name, keys)) };
    if rest.is_empty() {
        table.insert(name.clone(), parse_value(value));
        return Ok(());
    }
    let slot = table.entry(name.clone()).or_insert_with(|| Value::Table(Table::new()));
    let inner = slot.as_table_mut().ok_or_else(|| anyhow!("`{name}` is not a table"))?;
    match (&key.below, &key.each) {
        (Some(below), _) => set(inner, rest, value, below),
        (None, Some(each)) if rest.len() > 1 => {
            let named = inner.entry(rest[0].clone()).or_insert_with(|| Value::Table(Table::new()));
            let named = named.as_table_mut().ok_or_else(|| anyhow!("`{name}.{}` is not a table", rest[0]))?;
            set(named, &rest[1..], value, each)
        }
        _ if key.open => {
            inner.insert(rest.join("."), parse_value(value));
            Ok(())
        }
        _ => bail!("`{name}` has no keys below it"),
    }
}

/// `true`, `5`, `"x"` and `[1, 2]` as TOML reads them, anything else as text.
fn parse_value(text: &str) -> Value {
    let parsed = format!("value = {}", text.trim()).parse::<Table>().ok();
    parsed.and_then(|mut table| table.remove("value")).unwrap_or_else(|| Value::String(text.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Journal {
        group_bytes: u64,
    }

    #[derive(Default, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Sample {
        bookie: Bookie,
    }

    #[derive(Default, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Bookie {
        node_name: String,
        journal: Journal,
        disks: std::collections::BTreeMap<String, Journal>,
    }

    impl RoleConfig for Sample {
        fn validate(&self) -> Result<(), String> {
            if self.bookie.journal.group_bytes == 13 {
                Err("`bookie.journal.group-bytes` may not be 13".into())
            } else {
                Ok(())
            }
        }
    }

    fn layers(sets: &[&str]) -> Layers {
        Layers { sets: sets.iter().map(|s| s.to_string()).collect(), ..Layers::default() }
    }

    #[test]
    fn later_layers_win() {
        let mut layers = layers(&["bookie.journal.group-bytes=3"]);
        layers.environment = vec![
            ("ESKER_BOOKIE__JOURNAL__GROUP_BYTES".into(), "2".into()),
            ("ESKER_BOOKIE__NODE_NAME".into(), "b-1".into()),
            ("ESKER_GATEWAY__X".into(), "1".into()),
        ];
        let config: Sample = load(&layers).expect("valid");
        assert_eq!((config.bookie.node_name.as_str(), config.bookie.journal.group_bytes), ("b-1", 3));
    }

    #[test]
    fn tables_with_names_of_their_own_have_keys_too() {
        let mut layers = layers(&["bookie.disks.a.group-bytes=3"]);
        layers.environment = vec![("ESKER_BOOKIE__DISKS__B__GROUP_BYTES".into(), "2".into())];
        let config: Sample = load(&layers).expect("valid");
        let disks: Vec<_> = config.bookie.disks.iter().map(|(name, disk)| (name.as_str(), disk.group_bytes)).collect();
        assert_eq!(disks, [("a", 3), ("b", 2)]);
        let wrong = load::<Sample>(&Layers { sets: vec!["bookie.disks.a.grup-bytes=3".into()], ..Layers::default() });
        assert!(format!("{:#}", wrong.expect_err("wrong")).contains("did you mean `group-bytes`?"));
    }

    #[test]
    fn keys_that_do_nothing_are_told_in_one_line() {
        let table: Table = "[gateway]\nsession-ttl = \"9s\"\n[gateway.quic]\nlisten = \"x\"".parse().expect("TOML");
        let keys = [("gateway.session-ttl", "a counts"), ("gateway.quic.listen", "b counts"), ("node.x", "c counts")];
        let warning =
            "these keys have no effect here: `gateway.session-ttl` (f; a counts), `gateway.quic.listen` (f; b counts)";
        assert_eq!(idle(&table, &keys, |_| "f".to_owned()).as_deref(), Some(warning));
        assert_eq!(idle(&table, &keys[2..], |_| "f".to_owned()), None);
    }

    #[test]
    fn mistakes_name_the_key() {
        let says = |sets: &[&str]| format!("{:#}", load::<Sample>(&layers(sets)).expect_err("wrong"));
        assert!(says(&["bookie.journal.grup-bytes=3"]).contains("did you mean `group-bytes`?"));
        assert!(says(&["bookie.journal.group-bytes=13"]).contains("may not be 13"));
        assert!(says(&["bookie.journal.group-bytes=many"]).contains("key `bookie.journal.group-bytes`"));
        assert!(says(&["nonsense"]).contains("write key=value"));
        assert_eq!(key_of("[gateway] kafka.listen must be an address"), "gateway.kafka.listen");
        assert_eq!(key_of("[node] `node.metadata` names no metadata node"), "node.metadata");
    }
}
