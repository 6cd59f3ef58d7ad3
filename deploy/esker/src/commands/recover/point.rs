//! What `esker recover` takes from a recovery point, and its report of what is lost.

use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use esker_cache::recover::{Base, Options, Plan, RecoveryPoint};
use esker_cache::store::CredentialsKey;
use esker_cache::{Error, Store};
use esker_cache_core::point::PointName;
use esker_cli::args::Recover;
use esker_cli::commands::table::moment;
use esker_metadata_core::{Change, ClusterRecord, State, feature};
use serde_json::{Value, json};

use super::seen;

/// A point that is this much older than the newest backup is not being renewed: the longest bound, twice.
const STALE_MS: i64 = 2 * 3_600_000;
/// Names that one line lists.
const LISTED: usize = 10;

/// Where the restored cluster comes from.
pub struct Source<'a> {
    args: &'a Recover,
    point: Option<RecoveryPoint>,
    key: Option<CredentialsKey>,
    notes: Vec<String>,
}

impl<'a> Source<'a> {
    /// Rejects flags that the bucket cannot satisfy, before anything is claimed or written.
    pub async fn open(args: &'a Recover, store: &Store) -> Result<Self> {
        let flags = &args.from_point;
        let key =
            flags.credentials_key_file.as_deref().map(CredentialsKey::read).transpose().map_err(|e| anyhow!(e))?;
        let mut notes = Vec::new();
        let point = match flags.point.as_deref().map(str::parse::<PointName>).transpose()? {
            Some(name) => Some(RecoveryPoint { name, point: seen(store.point(&name).await)? }),
            None => seen(store.newest_point(&mut notes).await)?,
        };
        if flags.consistent {
            let Some(RecoveryPoint { name, .. }) = &point else {
                bail!(
                    "the bucket has no readable recovery point: restore without --consistent, which reports the \
                     transactions that may be incomplete"
                );
            };
            if flags.point.is_none() {
                refuse_if_stale(name, &seen(store.recovery_base(None).await)?)?;
            }
        }
        if let Some(key) = &key {
            let Some(point) = point.as_ref().filter(|point| !point.point.credentials.is_empty()) else {
                bail!(
                    "the bucket holds no credentials: the gateways had no objects.credentials-key-file, or wrote no \
                     recovery point. Restore without --credentials-key-file, then set the passwords again"
                );
            };
            if key.open(&point.point.credentials, &point.base()?.state).is_none() {
                bail!("--credentials-key-file is not the key that encrypted the credentials in {}", point.name);
            }
        }
        Ok(Self { args, point, key, notes })
    }

    pub async fn base(&self, store: &Store, options: &Options) -> Result<Base, Error> {
        match self.cut() {
            Some(point) => point.base(),
            None => store.recovery_base(options.backup).await,
        }
    }

    /// Writes to the bucket only if it `is_claimed`.
    pub async fn plan(&self, store: &Store, options: &Options, is_claimed: bool) -> Result<Plan, Error> {
        let mut plan = match self.cut() {
            Some(point) => {
                let mut plan = store.plan_consistent(options, point, !is_claimed).await?;
                plan.notes.extend(self.notes.iter().cloned());
                plan.notes.push(format!("restored from recovery point {}", point.name));
                if !plan.extent.consistent {
                    plan.notes.push("objects of the recovery point are missing: the restore is NOT consistent".into());
                }
                plan
            }
            None => store.plan_recovery(options).await?,
        };
        self.secure(&mut plan);
        let ack = plan.state.all_topics().map(|topic| topic.settings.quorum.ack).max().unwrap_or(1);
        if self.args.voters.is_empty() && ack > 1 {
            plan.notes.push(format!(
                "topics need {ack} bookies to accept writes: start `esker standalone` with --bookies 3, or restore with \
                 --quorum 1/1"
            ));
        }
        Ok(plan)
    }

    /// Adds the credentials to the plan, and marks it if the lost cluster had access control.
    pub fn secure(&self, plan: &mut Plan) {
        let Some(cluster) = plan.state.cluster().cloned() else { return };
        let mut rows = Vec::new();
        if let Some((key, point)) = self.key.as_ref().zip(self.point.as_ref()) {
            rows = key.open(&point.point.credentials, &plan.state).unwrap_or_default();
            plan.notes.push(format!("passwords are restored as of {}", moment(point.name.taken.0)));
        } else if plan.state.users().next().is_some() && plan.state.decoy().is_none() {
            let has_some = self.point.as_ref().is_some_and(|point| !point.point.credentials.is_empty());
            plan.notes.push(format!(
                "no password is restored, so no client can authenticate with SCRAM or PLAIN: {}",
                if has_some { "restore with --credentials-key-file" } else { "set them again with `esker user set`" }
            ));
        }
        let has_rules = plan.state.acls().len() > 0 || plan.state.users().next().is_some();
        let was_secured = match self.point.as_ref() {
            Some(point) if !is_stale(&point.name, plan.backup.incarnation, plan.taken.0) => point.point.secured,
            point => has_rules || point.is_some_and(|point| point.point.secured),
        };
        let is_enforced = cluster.version >= feature::RECOVERY_POINTS || self.args.read_only;
        if is_enforced {
            rows.push(Change::Cluster(Arc::new(ClusterRecord { was_secured, ..ClusterRecord::clone(&cluster) })));
        }
        if was_secured {
            plan.notes.push(format!(
                "the original cluster had access control: configure gateway.quic.login and gateway.kafka.login as on its \
                 gateways. A gateway without them {}",
                if is_enforced { "starts only with gateway.allow-open=true" } else { "ignores the restored ACLs" }
            ));
        }
        plan.state = State::from_rows(plan.state.revision(), plan.state.wall(), plan.state.rows().chain(rows));
    }

    pub fn cut(&self) -> Option<&RecoveryPoint> {
        self.point.as_ref().filter(|_| self.args.from_point.consistent)
    }
}

fn is_stale(point: &PointName, incarnation: u8, backup_ms: i64) -> bool {
    point.incarnation < incarnation || backup_ms.saturating_sub(point.taken.0) > STALE_MS
}

fn refuse_if_stale(point: &PointName, newest: &Base) -> Result<()> {
    if is_stale(point, newest.backup.incarnation, newest.state.wall().0) {
        bail!(
            "the newest recovery point is from {}, but the cluster ran until at least {}: restore without --consistent, \
             or add --point {point} to drop everything after it",
            moment(point.taken.0),
            moment(newest.state.wall().0)
        );
    }
    Ok(())
}

/// Adds the fields about the loss to the JSON report.
pub fn with_loss(mut report: Value, plan: &Plan) -> Value {
    let (extent, state) = (&plan.extent, &plan.state);
    let torn = torn(plan).map(|(topic, index, from)| json!({ "topic": topic, "partition": index, "from": from }));
    let (with, without): (Vec<&str>, Vec<&str>) =
        state.users().map(|user| user.name.as_str()).partition(|name| state.credentials(name).next().is_some());
    report["consistent"] = json!(extent.consistent);
    report["complete_until_ms"] = json!(extent.complete_until.0);
    report["maybe_torn"] = torn.collect();
    report["not_offloaded"] = json!(extent.not_offloaded);
    report["credentials"] = json!({ "restored": with.len(), "users_without": without });
    report["secured"] = json!(state.cluster().is_some_and(|cluster| cluster.was_secured));
    report
}

/// The last lines of the text report.
pub fn print_loss(plan: &Plan) {
    let (extent, until) = (&plan.extent, moment(plan.extent.complete_until.0));
    if !extent.not_offloaded.is_empty() {
        println!("not restored, because esker.offload is false: {}", listed(extent.not_offloaded.clone()));
    }
    let has_missing = plan.partitions.iter().any(|one| !one.topic.internal && !one.report.missing.is_empty());
    let except = if has_missing { ", except for the missing ranges above" } else { "" };
    println!("records acked before {until} are restored{except}; later ones may be lost");
    if extent.consistent {
        println!("consistent: every transaction is whole or absent, and group offsets are of the same moment");
        return;
    }
    let torn: Vec<String> = torn(plan).map(|(topic, index, from)| format!("{topic}/{index} from {from}")).collect();
    if !torn.is_empty() {
        println!(
            "transactions may be incomplete, and read_committed consumers receive their remaining records: {}",
            listed(torn)
        );
    }
    println!("not a consistent restore: partitions and group offsets end at different moments (see --consistent)");
}

/// Topic, partition and first offset.
fn torn(plan: &Plan) -> impl Iterator<Item = (&str, u32, i64)> {
    let from = move |partition| plan.extent.maybe_torn.get(&partition).copied();
    plan.partitions.iter().filter_map(move |one| Some((one.topic.name.as_str(), one.index, from(one.partition)?)))
}

fn listed(mut names: Vec<String>) -> String {
    if names.len() > LISTED {
        let more = names.split_off(LISTED).len();
        names.push(format!("and {more} more (see --json)"));
    }
    names.join(", ")
}
