//! `esker bucket`: make a bucket ready, and prove that a store does what Esker needs.

use std::cmp::Reverse;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail};
use esker_cache::store::{Location, S3, Store, StoreMetrics};
use esker_cache::{Class, Kind, StoreConfig, config};
use esker_cache_core::backup::{BACKUPS, BackupName};
use esker_s3admin::{Admin, StepResult, Target};
use esker_types::Interval;
use serde_json::json;

use super::{connect, table};
use crate::args::{Bucket, Connect};

pub async fn run(command: Bucket) -> Result<()> {
    match command {
        Bucket::Setup { url, output } => setup(&url, output.json).await,
        Bucket::Check { url, output } => check(&url, output.json).await,
        Bucket::Backups { from, output } => backups(&from, output.json).await,
        Bucket::DeclareLost(args) => super::declare_lost::run(args).await,
        Bucket::Unexplained { delete, connect, output } => unexplained(&delete, &connect, output.json).await,
        Bucket::Sweep { dry_run, connect, output } => sweep(dry_run, &connect, output.json).await,
    }
}

fn open(url: &str) -> Result<Store> {
    // Somebody waits at a terminal.
    let config = StoreConfig { deadline: Interval::secs(10), ..config::Config::default().store };
    Ok(Store::open(url, config, StoreMetrics::default())?)
}

async fn backups(url: &str, json: bool) -> Result<()> {
    let store = open(url)?;
    store.forbid_writes();
    store.probe().await?;
    let abandoned = store.abandoned_incarnations().await?;
    let listed = store.list_all(BACKUPS, Class::Foreground).await?;
    let mut found: Vec<(BackupName, _)> =
        listed.iter().filter_map(|object| Some((object.key.parse().ok()?, object))).collect();
    found.sort_by_key(|(name, _)| Reverse(*name));
    let mut rows = Vec::new();
    for (name, object) in found {
        let written = object.modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        let (written_ms, abandoned) = (i64::try_from(written.as_millis())?, abandoned.contains(&name.incarnation));
        if json {
            let document = json!({ "name": object.key, "incarnation": name.incarnation, "revision": name.revision,
                "written_ms": written_ms, "bytes": object.bytes, "abandoned": abandoned });
            println!("{document}");
        }
        let incarnation = format!("{}{}", name.incarnation, if abandoned { " (abandoned)" } else { "" });
        rows.push(vec![
            object.key.clone(),
            table::moment(written_ms / 1_000 * 1_000),
            table::bytes(object.bytes),
            incarnation,
        ]);
    }
    if rows.is_empty() {
        eprintln!("{} holds no metadata backup: check metadata.objects.url", store.location().describe());
    } else if !json {
        table::print(&["BACKUP", "WRITTEN", "SIZE", "INCARNATION"], &rows);
    }
    Ok(())
}

pub(super) async fn reclaim(connect: &Connect) -> Result<()> {
    match connect::connect(connect).await?.admin().reclaim_bucket().await?.previous_holder {
        None => eprintln!("this cluster holds its bucket"),
        Some(holder) => eprintln!(
            "reclaimed the bucket from incarnation {holder}: stop that cluster. If it has deleted objects, \
             `esker bucket declare-lost TOPIC/PARTITION --dry-run` lists the affected offsets"
        ),
    }
    Ok(())
}

async fn setup(url: &str, json: bool) -> Result<()> {
    let store = open(url)?;
    let Location::S3(s3) = store.location() else {
        // Buckets of other clouds are made with their own tools; a folder is made by opening it.
        store.probe().await?;
        eprintln!("{} exists; only S3 buckets need setup", store.location().describe());
        if let Location::Google { bucket, prefix, .. } = store.location() {
            println!("{}", google_rule(bucket, prefix));
        }
        return Ok(());
    };
    let (S3 { bucket, prefix, endpoint, .. }, path_style) = (s3.clone(), s3.in_path());
    let region = store.aws_region().map(str::to_owned);
    let found = store.aws_credentials().await?.context("no credentials for S3: set them in the environment")?;
    let (key_id, secret_key, session_token) = (found.key_id, found.secret_key, found.session_token);
    let admin = Admin::new(Target { bucket, prefix, endpoint, region, path_style, key_id, secret_key, session_token });
    let steps = admin.setup().await?;
    let words = |result: &StepResult| match result {
        StepResult::Done(text) => ("done", text.clone()),
        StepResult::Already(text) => ("already", text.clone()),
        StepResult::Warning(text) => ("warning", text.clone()),
    };
    let rows = steps.iter().map(|step| {
        let (result, detail) = words(&step.result);
        [step.name.to_owned(), result.to_owned(), detail]
    });
    print(json, rows.collect());
    Ok(())
}

/// Google keeps parts of abandoned uploads for ever, too. Its rules are not set one by one, so that is left to who knows the
/// others.
fn google_rule(bucket: &str, prefix: &str) -> String {
    let mut condition = json!({ "age": 1 });
    if !prefix.is_empty() {
        condition["matchesPrefix"] = json!([format!("{prefix}/")]);
    }
    let action = json!({ "type": "AbortIncompleteMultipartUpload" });
    let rules = json!({ "rule": [{ "action": action, "condition": condition }] });
    eprintln!(
        "incomplete uploads are billed until this rule removes them; merge it with the bucket's other rules and \
         apply it with `gcloud storage buckets update gs://{bucket} --lifecycle-file=FILE`:"
    );
    rules.to_string()
}

async fn check(url: &str, json: bool) -> Result<()> {
    let store = open(url)?;
    if let Err(error) = store.probe().await
        && !matches!(error.kind, Kind::Denied)
    {
        // Nothing else would work either, and this says why.
        return Err(error.into());
    }
    let checks = store.check().await;
    let failed = checks.iter().filter(|check| check.result.is_err()).count();
    let rows = checks.iter().map(|check| match &check.result {
        Ok(()) => [check.name.to_owned(), "ok".to_owned(), String::new()],
        Err(error) => [check.name.to_owned(), "failed".to_owned(), error.to_string()],
    });
    print(json, rows.collect());
    if failed > 0 {
        bail!("{failed} of {} checks failed for {}", checks.len(), store.location().describe());
    }
    Ok(())
}

async fn sweep(dry_run: bool, to: &Connect, json: bool) -> Result<()> {
    let admin = connect::connect(to).await?.admin();
    let (mut after, mut listed, mut leaked, mut bytes) = (String::new(), 0, 0, 0);
    loop {
        let page = admin.sweep_bucket(&after, dry_run).await?;
        listed += page.listed;
        leaked += page.leaked;
        bytes += page.leaked_bytes;
        if !json {
            page.names.iter().for_each(|name| println!("{name}"));
        }
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    if json {
        println!("{}", json!({ "listed": listed, "leaked": leaked, "leaked_bytes": bytes, "dry_run": dry_run }));
        return Ok(());
    }
    let done = if dry_run { "would be deleted" } else { "deleted" };
    eprintln!("{leaked} of {listed} objects, {}, {done}", table::bytes(bytes));
    Ok(())
}

async fn unexplained(delete: &[String], to: &Connect, json: bool) -> Result<()> {
    let admin = connect::connect(to).await?.admin();
    let objects = match delete {
        [] => admin.unexplained_objects().await?,
        keys => admin.delete_unexplained_objects(keys).await?,
    };
    if json {
        for object in &objects {
            let document = json!({ "key": object.key, "bytes": object.bytes, "contents": object.contents,
                "deleted": !delete.is_empty() });
            println!("{document}");
        }
    } else if !objects.is_empty() {
        let rows = objects.iter().map(|one| vec![one.key.clone(), table::bytes(one.bytes), one.contents.clone()]);
        table::print(
            &[if delete.is_empty() { "OBJECT" } else { "DELETED" }, "SIZE", "CONTENTS"],
            &rows.collect::<Vec<_>>(),
        );
    } else if delete.is_empty() {
        eprintln!("no unexplained objects");
    }
    let kept = delete.iter().filter(|key| objects.iter().all(|object| object.key != **key));
    let kept: Vec<&str> = kept.map(String::as_str).collect();
    if !kept.is_empty() {
        bail!("not deleted, because `esker bucket unexplained` does not list them: {}", kept.join(", "));
    }
    Ok(())
}

fn print(json: bool, rows: Vec<[String; 3]>) {
    if json {
        for [step, result, detail] in rows {
            println!("{}", json!({ "step": step, "result": result, "detail": detail }));
        }
        return;
    }
    let rows: Vec<Vec<String>> = rows.into_iter().map(Vec::from).collect();
    table::print(&["STEP", "RESULT", "DETAIL"], &rows);
}
