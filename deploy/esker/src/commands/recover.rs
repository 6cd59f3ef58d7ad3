//! `esker recover`: a lost cluster's metadata, made anew from its bucket.

mod adopt;
mod point;
mod preflight;
mod target;

use anyhow::{Context, Result, anyhow, bail};
use esker_cache::recover::{Base, Options, Outcome, Plan};
use esker_cache::store::StoreMetrics;
use esker_cache::{Class, Kind, Store, StoreConfig, config};
use esker_cache_core::backup::BackupName;
use esker_cache_core::claim::Claim;
use esker_cli::args::Recover;
use esker_cli::commands::table::{self, moment};
use esker_metadata_core::{LostRange, State, feature};
use esker_types::{ClusterId, Interval};
use point::Source;
use serde_json::json;
use target::Target;

const INCARNATION_MAX: u8 = u8::MAX;

pub async fn run(args: Recover) -> Result<()> {
    if adopt::run(&args).await? {
        return Ok(());
    }
    let store = open(&args).await?;
    let target = Target::of(&args)?;
    let backup = args.backup.as_deref().map(str::parse::<BackupName>).transpose()?;
    let incarnation = next_incarnation(&store).await?;
    let store = without_abandoned(&store, backup).await?;
    eprintln!("reading {}", store.location().describe());
    let mut options = Options { backup, incarnation, quorum: args.quorum_of_topics };
    let source = Source::open(&args, &store).await?;
    if args.read_only && !args.dry_run {
        return read_only(&args, &store, &source, &target, &options).await;
    }
    let base = seen(source.base(&store, &options).await)?;
    if !args.read_only {
        let without_backup = store.lives_between(base.cluster.incarnation, incarnation).await?;
        preflight::require(&args, consent(&args, &source, &base, &without_backup))?;
    }
    let ready = preflight::target(&args, &target).await?;
    refuse_if_running(&args, &store, &base).await?;
    let preview = plan(&args, &source, &store, &options, false).await?;
    preflight::announce(&args, (!args.read_only).then_some(incarnation), &[]);
    let Some(ready) = ready else { return print(&preview, args.output.json) };
    drop(preview);
    options.incarnation = claim(&store, base.cluster.id, incarnation).await?;
    let plan = plan(&args, &source, &store, &options, true).await?;
    ready.put(&plan.state).await?;
    print(&plan, args.output.json)?;
    eprintln!("{}", ready.next_step(&args.from));
    Ok(())
}

async fn plan(args: &Recover, source: &Source<'_>, store: &Store, options: &Options, is_claimed: bool) -> Result<Plan> {
    let mut plan = seen(source.plan(store, options, is_claimed).await)?;
    let notes = accept_losses(args, &plan, &plan.state)?;
    plan.notes.extend(notes);
    Ok(plan)
}

/// R81: offsets that a verified object holds are given up only with `--accept-loss`. Returns notes for the report.
fn accept_losses(args: &Recover, plan: &Plan, state: &State) -> Result<Vec<String>> {
    let losses = plan.avoidable_losses(state);
    if let Some(first) = losses.first().filter(|_| !(args.accept_loss || args.read_only)) {
        let error = anyhow!(
            "nothing was restored, because records in intact objects would be declared lost ({first}; {} in all): list \
             them with --dry-run, then choose another --backup, omit --consistent, or add --accept-loss",
            losses.len()
        );
        preflight::require(args, Err(error))?;
    }
    let note = |loss| format!("{loss}, but conflicts with other segments and is left out (--accept-loss)");
    Ok(losses.iter().map(note).collect())
}

async fn open(args: &Recover) -> Result<Store> {
    let config = StoreConfig { deadline: Interval::secs(30), ..config::Config::default().store };
    let store = Store::open(&args.from, config, StoreMetrics::default())?;
    if args.dry_run || args.read_only {
        store.forbid_writes();
    }
    store.probe().await?;
    Ok(store)
}

/// Claims nothing, so the incarnation of the copy exists only in its own metadata.
async fn read_only(
    args: &Recover,
    store: &Store,
    source: &Source<'_>,
    target: &Target<'_>,
    options: &Options,
) -> Result<()> {
    let ready = target.ready().await?;
    let mut plan = plan(args, source, store, options, false).await?;
    // A named backup is wanted as it is, for example for records that the original has deleted since.
    let follows = options.backup.is_none().then_some(plan.backup.incarnation);
    plan.state = plan.state.into_read_only(follows);
    plan.bookies.clear();
    plan.notes.push(
        "read-only copy: the bucket and the original cluster are unchanged, and nothing is lost there".to_owned(),
    );
    ready.put(&plan.state).await?;
    print(&plan, args.output.json)?;
    eprintln!("{}", ready.next_step(&args.from));
    Ok(())
}

/// Hides what was written by restored clusters from which the bucket was reclaimed. Only a read-only copy may start from one of
/// their backups: a later restore of a writable one would miss their objects.
async fn without_abandoned(store: &Store, backup: Option<BackupName>) -> Result<Store> {
    let abandoned = seen(store.abandoned_incarnations().await)?;
    match backup.filter(|name| abandoned.contains(&name.incarnation)) {
        None => Ok(store.without_incarnations(abandoned)),
        Some(_) if store.is_read_only() => Ok(store.clone()),
        Some(name) => bail!(
            "backup {name} is of an incarnation that `esker cluster reclaim-bucket` has abandoned: add --read-only, or \
             choose another one from `esker bucket backups`"
        ),
    }
}

/// R59: a restore must not take the bucket from a running cluster.
async fn refuse_if_running(args: &Recover, store: &Store, base: &Base) -> Result<()> {
    // The probe is a write.
    if args.take_over || args.dry_run {
        return Ok(());
    }
    eprintln!("checking for {} that the original cluster is not running", args.probe_timeout);
    if let Some(node) = store.probe_cluster(esker_runtime::metadata_client::boot_id()?, args.probe_timeout.0).await? {
        bail!(
            "the original cluster is still running: its metadata node {node:?} replied through the bucket. For a drill \
             or a replay add --read-only; to replace the cluster, stop it first"
        );
    }
    if base.cluster.version < feature::READ_ONLY {
        eprintln!("warning: the original cluster may run a release that does not reply; make sure that it is stopped");
    }
    Ok(())
}

/// Claims the bucket for the first free incarnation from `incarnation` on, and returns it.
///
/// Only what is looked at behind the claim can be built on: from here on what is left of the former cluster deletes
/// nothing. What it may still write stands below its own life's number, where nothing is ever written over.
async fn claim(store: &Store, cluster: ClusterId, incarnation: u8) -> Result<u8> {
    let mut claim = Claim { cluster, incarnation, by: esker_runtime::metadata_client::boot_id()? };
    while !is_first(store, &claim).await? {
        claim.incarnation = above(claim.incarnation)?;
    }
    Ok(claim.incarnation)
}

/// Only what is known to be gone is given up. What the store does not show now would be lost by going on.
fn seen<T>(read: Result<T, esker_cache::Error>) -> Result<T> {
    read.map_err(|error| match error.kind.is_loss() {
        true => error.into(),
        false => anyhow!(error)
            .context("nothing was restored, because some objects in the bucket are inaccessible: fix this and retry"),
    })
}

/// What can't be had back is given up by name only.
fn consent(args: &Recover, source: &Source<'_>, base: &Base, lives_without_backup: &[u8]) -> Result<()> {
    if let (Some(life), None, None) = (lives_without_backup.last(), &args.backup, &args.from_point.point) {
        let flag =
            source.cut().map_or_else(|| format!("--backup {}", base.backup), |point| format!("--point {}", point.name));
        bail!(
            "incarnation {life} of this cluster left objects but no readable metadata backup: its records in the \
             bucket can be restored, but not its changes to topics and configs; to accept that, pass {flag}"
        );
    }
    let bookies = base.bookies();
    if !bookies.is_empty() && !args.give_up_bookies {
        bail!(
            "records that are only on the bookies ({}) will be lost, even if their disks are intact: check what is in \
             the bucket with --dry-run, stop the remaining nodes, and add --give-up-bookies; \
             for a copy beside a running cluster use --read-only instead",
            bookies.join(", ")
        );
    }
    Ok(())
}

fn above(incarnation: u8) -> Result<u8> {
    if incarnation == INCARNATION_MAX {
        bail!("this bucket was restored {INCARNATION_MAX} times: no incarnation number is left");
    }
    Ok(incarnation + 1)
}

async fn next_incarnation(store: &Store) -> Result<u8> {
    let claimed = store.newest_claim().await?.map(|claim| claim.incarnation);
    let backed_up = store.backups().await?.first().map(|name| name.incarnation);
    above(claimed.max(backed_up).unwrap_or(0))
}

/// False: somebody else was first with this incarnation.
async fn is_first(store: &Store, claim: &Claim) -> Result<bool> {
    match store.create(&claim.key(), claim.to_string().into(), Class::Foreground).await {
        Ok(()) => Ok(true),
        Err(error) if error.kind == Kind::Exists => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn print(plan: &Plan, json: bool) -> Result<()> {
    let cluster = plan.state.cluster().context("the backup holds no cluster")?;
    let taken = moment(plan.taken.0);
    if json {
        let range = |range: &LostRange| json!([range.from, range.to]);
        let ranges = |ranges: &[LostRange]| ranges.iter().map(range).collect::<Vec<_>>();
        // A deleted topic can share its name with a live one, and programs look `partitions` up by name.
        let listed = |deleted: bool| -> Vec<_> {
            plan.partitions
                .iter()
                .filter(|outcome| outcome.topic.trashed.is_some() == deleted)
                .map(|Outcome { topic, index, partition, report }| {
                    json!({ "topic": topic.name, "partition": index, "id": partition.0, "log_start": report.log_start,
                    "in_bucket_to": report.in_bucket_to, "known_to": report.known_to, "open_from": report.open_from,
                    "missing": ranges(&report.missing), "retired": report.retired.as_ref().map(range),
                    "goes_on_at": report.goes_on_at,
                    "segments": report.segments, "newer_segments": report.newer })
                })
                .collect()
        };
        let strange: Vec<_> = plan.strange.iter().map(|(id, n)| json!({ "id": id.0, "objects": n })).collect();
        let report = json!({ "cluster_id": cluster.id.to_string(), "incarnation": plan.incarnation,
            "backup": plan.backup.to_string(), "taken_ms": plan.taken.0, "partitions": listed(false),
            "deleted_partitions": listed(true),
            "unknown_partitions": strange, "given_up": plan.bookies,
            "lives_without_backup": plan.lives_without_backup, "notes": plan.notes,
            "read_only": plan.state.is_read_only() });
        println!("{}", point::with_loss(report, plan));
        return Ok(());
    }
    println!("cluster {}, incarnation {}, from backup {} of {taken}", cluster.id, plan.incarnation, plan.backup);
    let rows: Vec<Vec<String>> = plan
        .partitions
        .iter()
        // Coordinator logs are never in the bucket.
        .filter(|outcome| !outcome.topic.internal || outcome.report.segments > 0)
        .map(|Outcome { topic, index, report, .. }| {
            let missing: Vec<String> = report.missing.iter().map(|r| format!("{}..{}", r.from, r.to)).collect();
            vec![
                format!("{}/{index}{}", topic.name, if topic.trashed.is_some() { " (deleted)" } else { "" }),
                format!("{}..{}", report.log_start, report.in_bucket_to),
                if missing.is_empty() { "-".to_owned() } else { missing.join(" ") },
                report.open_from.map_or("-".to_owned(), |from| from.max(report.in_bucket_to).to_string()),
                report.goes_on_at.to_string(),
            ]
        })
        .collect();
    table::print(&["PARTITION", "IN BUCKET", "KNOWN AND NOT THERE", "UNKNOWN FROM", "GOES ON AT"], &rows);
    for (id, objects) in &plan.strange {
        println!(
            "partition {id}: {objects} objects of a topic that was created after the backup; they stay in the \
             bucket"
        );
    }
    for Outcome { topic, index, report, .. } in &plan.partitions {
        if let Some(LostRange { from, to }) = report.retired {
            println!(
                "{}/{index}: {from}..{to} existed at the time of the backup and are gone, presumably deleted by \
                 retention",
                topic.name
            );
        }
    }
    for life in &plan.lives_without_backup {
        println!("incarnation {life} left objects but no backup: its changes to topics and configs are not restored");
    }
    plan.notes.iter().for_each(|note| println!("note: {note}"));
    if !plan.bookies.is_empty() {
        println!("declared lost: the records that were only on the bookies ({})", plan.bookies.join(", "));
    }
    point::print_loss(plan);
    Ok(())
}
