//! The settings in force, each with the layer that it comes from.

use anyhow::Result;
use esker_types::about::SettingInfo;
use toml::{Table, Value};

use super::keys::known;
use super::layers::{Layers, value_at, variable_path};
use super::show::collect;
use super::{RoleConfig, place};
use crate::secrets;

/// All settings of `config`, which `layers` made, in the order of their keys. Secrets are taken out.
pub fn in_force<C: RoleConfig>(layers: &Layers, config: &C) -> Result<Vec<SettingInfo>> {
    let (text, file) = layers.file.as_deref().map(place::read).transpose()?.unwrap_or_default();
    let (values, idle, mut leaves) = (Table::try_from(config)?, C::IDLE.concat(), Vec::new());
    collect(&mut leaves, &known::<C>(), "");
    leaves.retain(|(path, _)| idle.iter().all(|(key, _)| key != path));
    leaves.sort();
    let told = leaves.into_iter().map(|(key, ranked)| {
        let value = value_at(&values, &key).map_or_else(String::new, Value::to_string);
        let (source, place) = whence(&key, layers, &text, &file);
        SettingInfo { value: secrets::hide_value(&key, &value), source: source.to_owned(), place, ranked, key }
    });
    Ok(told.collect())
}

/// The layer that counts, and the place in it.
fn whence(key: &str, layers: &Layers, text: &str, file: &Table) -> (&'static str, String) {
    // A table may be set as a whole, and one with names of its own in parts.
    let concerns = |set: &str| set == key || is_below(set, key) || is_below(key, set);
    let sets = layers.sets.iter().filter_map(|set| Some(set.split_once('=')?.0.trim()));
    if let Some(set) = sets.rev().find(|set| concerns(set)) {
        return ("flag", format!("--set {set}"));
    }
    let mut variables = layers.environment.iter().map(|(name, _)| name);
    if let Some(name) = variables.find(|name| variable_path(name).is_some_and(|path| concerns(&path.join(".")))) {
        return ("environment", name.clone());
    }
    match value_at(file, key) {
        Some(_) => {
            let path = layers.file.as_ref().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
            ("file", place::of(key, &Layers { file: path, ..Layers::default() }, text))
        }
        None => ("default", String::new()),
    }
}

fn is_below(key: &str, table: &str) -> bool {
    key.strip_prefix(table).is_some_and(|rest| rest.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Sample {
        bookie: Bookie,
    }

    #[derive(Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Bookie {
        #[schemars(extend("rank" = "operator"))]
        zone: String,
        store: Store,
        disks: std::collections::BTreeMap<String, Store>,
        address: Option<String>,
        old: u64,
    }

    #[derive(Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
    struct Store {
        url: String,
        secret: String,
        requests: u64,
    }

    impl RoleConfig for Sample {
        const IDLE: &'static [&'static [super::super::Idle]] = &[&[("bookie.old", "nothing reads it")]];

        fn validate(&self) -> Result<(), String> {
            Ok(())
        }
    }

    #[test]
    fn each_setting_is_told_with_the_layer_that_counts() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let file = folder.path().join("b.toml");
        let text = "[bookie]\nzone = \"a\"\n[bookie.store]\nrequests = 1\nurl = \"s3://k:PLANTED@b/p\"\n";
        std::fs::write(&file, text).expect("written");
        let layers = Layers {
            file: Some(file.clone()),
            environment: vec![
                ("ESKER_BOOKIE__STORE__REQUESTS".to_owned(), "2".to_owned()),
                ("ESKER_BOOKIE__ZONE".to_owned(), "b".to_owned()),
                ("ESKER_BOOKIE__STORE__SECRET".to_owned(), "PLANTED".to_owned()),
            ],
            sets: vec!["bookie.zone = c".to_owned(), "bookie.disks.x.requests=3".to_owned()],
        };
        let config: Sample = super::super::load(&layers).expect("good");
        let told = in_force(&layers, &config).expect("told");
        let told: Vec<_> =
            told.iter().map(|s| (s.key.as_str(), s.value.as_str(), s.source.as_str(), s.place.as_str())).collect();
        let line = format!("{}: line 5", file.display());
        let disks = told[1].1;
        assert!(disks.contains("requests = 3"), "{disks}");
        let expected = [
            ("bookie.address", "", "default", ""),
            ("bookie.disks", disks, "flag", "--set bookie.disks.x.requests"),
            ("bookie.store.requests", "2", "environment", "ESKER_BOOKIE__STORE__REQUESTS"),
            ("bookie.store.secret", "[hidden]", "environment", "ESKER_BOOKIE__STORE__SECRET"),
            ("bookie.store.url", "\"s3://[hidden]@b/p\"", "file", &line),
            ("bookie.zone", "\"c\"", "flag", "--set bookie.zone"),
        ];
        assert_eq!(told, expected);
    }
}
