//! `esker recover --voters` without `--give-up-bookies`: rebuilds a lost metadata quorum and keeps what the bookies store.
//!
//! Every check that can refuse comes first. Then, in this order: claim the bucket, so that nothing is deleted there; fence the
//! bookies, so that they neither acknowledge nor delete; reconcile; and only then write the new metadata.

mod bookies;
mod report;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use esker_cache::recover::{Base, Options, Plan};
use esker_cache::{Kind, Store};
use esker_cache_core::backup::BackupName;
use esker_cli::args::Recover;
use esker_gateway_core::adopt::{Adopted, Adoption, Survey};
use esker_metadata_core::{BookieState, Bump, Change, State};
use esker_types::{AllRules, BookieId, PartitionId, WallMs};

use self::bookies::Bookies;
use self::report::Report;
use super::point::Source;
use super::target::Target;
use super::{
    above, accept_losses, claim, next_incarnation, open, preflight, refuse_if_running, seen, without_abandoned,
};

/// The value of `--from` for a cluster without a bucket.
const NO_BUCKET: &str = "none";
/// Partitions that are reconciled at once.
const THREADS: usize = 16;

/// False: there are no bookies to adopt, and nothing was done.
pub async fn run(args: &Recover) -> Result<bool> {
    if args.voters.is_empty() || args.give_up_bookies || args.read_only || args.from_point.consistent {
        return Ok(false);
    }
    let target = Target::of(args)?;
    let survivor = args.adopt.survivor.as_deref().map(esker_metadata::read_survivor).transpose()?;
    let backup = args.backup.as_deref().map(str::parse::<BackupName>).transpose()?;
    let (store, unclaimed) = match args.from.as_str() {
        NO_BUCKET if survivor.is_some() => (None, 0),
        _ => {
            let store = open(args).await?;
            (Some(without_abandoned(&store, backup).await?), next_incarnation(&store).await?)
        }
    };
    let base = source(store.as_ref(), backup, survivor.as_ref()).await?;
    if store.is_none() && args.quorum_of_topics.is_some() {
        bail!("--quorum requires a bucket; change the topics with `esker topic alter` after the recovery");
    }
    if store.is_none() && has_objects(&base.state) {
        bail!("this cluster has offloaded segments: pass its bucket with --from");
    }
    let is_plain = survivor.is_none() && args.adopt.bookies.is_empty() && args.adopt.lost_bookies.is_empty();
    if is_plain && base.state.bookies().all(|bookie| bookie.state == BookieState::Lost) {
        return Ok(false);
    }
    let point = match &store {
        Some(store) => Some(Source::open(args, store).await?),
        None => None,
    };
    let mut bookies = Bookies::find(args, &base).await?;
    if is_plain && args.dry_run && bookies.is_empty() {
        eprintln!("no bookie responds: showing what the bucket alone restores");
        return Ok(false);
    }
    let lost_unknown = bookies.check(args, &base.state)?;
    let identities = Survey::new(&base.state, bookies.identities(), lost_unknown.clone());
    let mut incarnation = above(identities.incarnation_seen::<AllRules>(&base.state))?.max(unclaimed);
    let ready = preflight::target(args, &target).await?;
    if let Some(store) = &store {
        refuse_if_running(args, store, &base).await?;
    }
    let inputs =
        Inputs { args, bucket: store.as_ref().zip(point.as_ref()), backup, survivor: survivor.as_ref(), lost_unknown };
    let mut rebuilt = inputs.rebuild(&bookies, incarnation).await?;
    let names: Vec<String> = bookies.identities().into_iter().map(|bookie| bookie.name).collect();
    preflight::announce(args, store.as_ref().map(|_| incarnation), &names);
    if let Some(ready) = &ready {
        if let Some(store) = &store {
            incarnation = claim(store, base.cluster.id, incarnation).await?;
        }
        eprintln!("fencing the bookies for incarnation {incarnation}");
        bookies.fence(incarnation).await?;
        // Only a backup that is the newest after the claim is certain to have all its objects (R29).
        rebuilt = inputs.rebuild(&bookies, incarnation).await?;
        ready.put(&rebuilt.state).await?;
    }
    let Rebuilt { base, plan, survey, state, partitions } = &rebuilt;
    Report { base, plan: plan.as_ref(), survey, state, partitions }.print(args.output.json);
    if ready.is_some() {
        eprintln!("now restart every bookie with its data directory, and then every gateway");
    }
    Ok(true)
}

struct Inputs<'a> {
    args: &'a Recover,
    bucket: Option<(&'a Store, &'a Source<'a>)>,
    backup: Option<BackupName>,
    survivor: Option<&'a State>,
    lost_unknown: BTreeSet<BookieId>,
}

struct Rebuilt {
    base: Base,
    plan: Option<Plan>,
    survey: Survey,
    state: State,
    partitions: Vec<Adopted>,
}

impl Inputs<'_> {
    /// Only reads. Before the claim and the fence, the result is a preview.
    async fn rebuild(&self, bookies: &Bookies, incarnation: u8) -> Result<Rebuilt> {
        let Self { args, bucket, backup, survivor, .. } = *self;
        let mut base = source(bucket.map(|(store, _)| store), backup, survivor).await?;
        let survey = Survey::new(&base.state, bookies.inventories().await?, self.lost_unknown.clone());
        base.state = survey.with_unknown_partitions::<AllRules>(&base.state);
        let options = Options { backup, incarnation, quorum: args.quorum_of_topics };
        let mut plan = match bucket {
            Some((store, point)) => Some(plan(store, point, &base, &options).await?),
            None => None,
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).context("the system clock is before 1970")?;
        let adoption = Adoption {
            source: &base.state,
            bucket: plan.as_ref().map(|plan| &plan.state),
            survey: &survey,
            bump: Bump { from: base.cluster.incarnation, incarnation },
            now: WallMs(i64::try_from(now.as_millis())?),
        };
        let partitions = tokio::task::block_in_place(|| reconcile(&adoption, bookies))?;
        if let Some(id) = partitions.iter().flat_map(|partition| &partition.report.unknown_bookies).next() {
            bail!(
                "segments have replicas on bookie {id}, which was added after the source was written: run this again with its \
                 address in --bookies, or with `--lost-bookies {id}` if it is permanently lost"
            );
        }
        let state = adoption.state(&partitions);
        if let Some(plan) = &mut plan {
            let notes = accept_losses(args, plan, &state)?;
            plan.notes.extend(notes);
        }
        Ok(Rebuilt { base, plan, survey, state, partitions })
    }
}

/// The newer of the survivor's state and the bucket's backup. In the name of the former, the node is 0.
async fn source(store: Option<&Store>, named: Option<BackupName>, survivor: Option<&State>) -> Result<Base> {
    let backup = match store {
        Some(store) => match store.recovery_base(named).await {
            Err(error) if survivor.is_some() && error.kind == Kind::NotFound => None,
            read => Some(seen(read)?),
        },
        None => None,
    };
    let Some(survivor) = survivor else { return backup.context("there is no backup") };
    let cluster = survivor.cluster().context("--survivor: this data directory holds no cluster")?.clone();
    let claim = match store {
        Some(store) => seen(store.newest_claim().await)?,
        None => None,
    };
    if let Some(claim) = claim.filter(|claim| claim.cluster != cluster.id) {
        bail!("the survivor belongs to cluster {}, but the bucket to cluster {}", cluster.id, claim.cluster);
    }
    let name = BackupName { incarnation: cluster.incarnation, revision: survivor.revision(), node: 0 };
    let is_newer = |base: &Base| match base.backup.incarnation == name.incarnation {
        // The revision of a survivor that was rolled back can have passed that of the backup (R78).
        true => survivor.ancestry().is_some_and(|ancestry| !ancestry.includes::<AllRules>(&base.state)),
        false => base.backup.incarnation > name.incarnation,
    };
    let Some(mut base) = backup.filter(is_newer) else {
        return Ok(Base { backup: name, state: survivor.clone(), cluster, notes: Vec::new() });
    };
    // Backups have no credentials. The row without a user is the decoy for unknown users.
    let has_user = |user: &str| user.is_empty() || base.state.users().any(|known| known.name == user);
    let credentials = survivor.rows().filter(|row| matches!(row, Change::Credential(row) if has_user(&row.user)));
    let state = State::from_rows(base.state.revision(), base.state.wall(), base.state.rows().chain(credentials));
    base.state = state;
    base.notes
        .push("the backup is newer than the survivor; passwords come from the survivor and may be outdated".to_owned());
    Ok(base)
}

/// What the bucket alone restores, with the survivor's credentials or, given their key, those in the bucket.
async fn plan(store: &Store, point: &Source<'_>, base: &Base, options: &Options) -> Result<Plan> {
    let mut plan = seen(store.plan_from(base.clone(), options).await)?;
    // What it says of consumer groups holds only if their logs are lost with the bookies.
    plan.notes.retain(|note| !note.contains("consumer groups"));
    let credentials = base.state.rows().filter(|row| matches!(row, Change::Credential(_)));
    plan.state = State::from_rows(0, WallMs(0), plan.state.rows().chain(credentials));
    point.secure(&mut plan);
    Ok(plan)
}

fn has_objects(state: &State) -> bool {
    state.partitions().any(|partition| partition.root.is_some()) || state.segments().any(|row| row.object.is_some())
}

/// Blocks: the reconciliation is synchronous, and waits for bookies on threads of its own.
fn reconcile(adoption: &Adoption<'_>, bookies: &Bookies) -> Result<Vec<Adopted>> {
    let ids: Vec<PartitionId> = adoption.source.partitions().map(|partition| partition.id).collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let ids = std::iter::from_fn(|| ids.get(next.fetch_add(1, Ordering::Relaxed)));
        ids.filter_map(|id| adoption.partition::<AllRules>(*id, bookies).transpose()).collect::<Result<Vec<_>, _>>()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        let mut all: Vec<Adopted> = Vec::new();
        for thread in threads {
            let adopted = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            all.extend(adopted.context("no metadata was written; run this again")?);
        }
        all.sort_by_key(|adopted| adopted.record.id);
        Ok(all)
    })
}
