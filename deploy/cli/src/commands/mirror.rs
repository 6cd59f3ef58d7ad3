//! `esker mirror`.

mod status;

use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use esker_client::Client;
use esker_client::native::MirrorChange;
use esker_display::text;
use esker_mirror::{Config, Failover, GRANT, Level, Metrics, Mirror, Promote, Promoted, TopicStatus, Verified};
use esker_runtime::http::Door;
use esker_runtime::{huge_pages, limits, logging};
use prometheus_client::registry::Registry;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{connect, force_close, table};
use crate::args::{self, Clusters, Connect, Output};

/// A mirror has one stream for each partition, and one core encrypts each connection.
const CONNECTIONS_PER_GATEWAY: usize = 4;

pub async fn run(command: args::Mirror) -> Result<()> {
    match command {
        args::Mirror::Check { clusters, output } => check(&open(&clusters).await?, &output).await,
        args::Mirror::Run { clusters, http } => serve(&clusters, http.as_deref()).await,
        args::Mirror::Status { file: Some(file), sets, wait, connect, output } => {
            status::live(&open(&Clusters { file, sets, connect }).await?, wait.map(Duration::from), &output).await
        }
        args::Mirror::Status { file: None, connect, output, .. } => {
            let admin = connect::connect(&connect).await?.admin();
            status::show(&esker_mirror::last_known_status(&admin, &[]).await?, &output)
        }
        args::Mirror::Verify { clusters, patterns, output } => {
            verify(&open(&clusters).await?, &patterns, &output).await
        }
        args::Mirror::MoveGroup { clusters, group, wait } => {
            let partitions = open(&clusters).await?.move_group(&group, wait.into(), &progress).await?;
            eprintln!(
                "copied the offsets of {}; start the consumers of {group} on Esker",
                text::count(partitions, "partition")
            );
            Ok(())
        }
        args::Mirror::Promote { clusters, topics, cancel: true, dry_run, producers_stopped, .. } => {
            let options = Promote { dry_run, producers_stopped, skip_verify: false };
            let verb = if dry_run { "would follow" } else { "follows" };
            for topic in open(&clusters).await?.cancel_promotion(&topics.patterns, options, &progress).await? {
                eprintln!("{topic} {verb} the source, without a fence");
            }
            Ok(())
        }
        args::Mirror::Promote { clusters, topics, dry_run, producers_stopped, skip_verify, output, .. } => {
            let options = Promote { dry_run, producers_stopped, skip_verify };
            show_promoted(&open(&clusters).await?.promote(&topics.patterns, options, &progress).await?, &output);
            Ok(())
        }
        args::Mirror::Failover { topics, dry_run, yes, connect, output } => {
            failover(&topics.patterns, dry_run, yes, &connect, &output).await
        }
        args::Mirror::Back { clusters, topics, finish, dry_run } => {
            logging::start("warn");
            open(&clusters).await?.back(&topics.patterns, finish, dry_run, &cancelled_by_signal()?, &progress).await?;
            if finish && !dry_run {
                eprintln!(
                    "the source has every record, and the group offsets that were ahead; restart the clients with its address"
                );
            }
            Ok(())
        }
        args::Mirror::Unarchive { topic, yes, connect } => unarchive(&topic, yes, &connect).await,
        args::Mirror::Adopt { clusters, topics, dry_run } => {
            let verb = if dry_run { "would follow" } else { "now follows" };
            for topic in open(&clusters).await?.adopt(&topics.patterns, dry_run, &progress).await? {
                eprintln!("{topic} {verb} the source");
            }
            Ok(())
        }
    }
}

fn progress(line: &str) {
    eprintln!("{}", text::on_a_line(line));
}

fn load(clusters: &Clusters) -> Result<Config> {
    let mut config = Config::load(&clusters.file, &clusters.sets)?;
    config.keep_acls_of.extend(clusters.connect.identity.user.iter().map(|user| format!("User:{user}")));
    Ok(config)
}

async fn open(clusters: &Clusters) -> Result<Mirror> {
    let config = load(clusters)?;
    Ok(Mirror::new(config, connect::connect(&clusters.connect).await?)?)
}

fn cancelled_by_signal() -> Result<CancellationToken> {
    let cancel = CancellationToken::new();
    let (signalled, trigger) = (esker_runtime::process::stop_signal()?, cancel.clone());
    tokio::spawn(async move {
        signalled.await;
        trigger.cancel();
    });
    Ok(cancel)
}

async fn serve(clusters: &Clusters, http: Option<&str>) -> Result<()> {
    let config = load(clusters)?;
    logging::start("info");
    limits::raise();
    huge_pages::disable();
    let cancel = cancelled_by_signal()?;
    let (mut registry, connected) = (Registry::default(), Arc::new(AtomicBool::new(false)));
    let metrics = Metrics::new(&mut registry);
    if let Some(address) = http {
        let connected = connected.clone();
        let ready = move || {
            connected.load(Ordering::Relaxed).then_some(()).ok_or_else(|| "is connecting to the target".to_owned())
        };
        Door::open(address, "mirror", Box::new(ready.clone()))?.tell(
            registry,
            vec![("mirror", Box::new(ready))],
            Vec::new(),
        );
    }
    let Some(target) = cancel.run_until_cancelled(connect_patiently(&clusters.connect)).await else { return Ok(()) };
    let (source, target) = (config.source.servers.join(","), target?);
    let mirror = Mirror::new(config, target.clone())?;
    connected.store(true, Ordering::Relaxed);
    esker_runtime::process::ready();
    tracing::info!(source, "the mirror is running");
    mirror.run(metrics, cancel).await;
    target.close().await;
    Ok(())
}

/// A service may start before the cluster does.
async fn connect_patiently(options: &Connect) -> Result<Client> {
    let (mut config, identity) = connect::target(options)?;
    (config.name, config.connections_per_gateway) = ("esker-mirror".to_owned(), CONNECTIONS_PER_GATEWAY);
    loop {
        let connected = match identity.clone() {
            Some(identity) => Client::connect_by(config.clone(), identity).await,
            None => Client::connect(config.clone()).await,
        };
        match connected {
            Err(error) if error.retryable() => tracing::warn!(%error, "cannot connect to the target; retrying"),
            connected => return Ok(connected?),
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

async fn check(mirror: &Mirror, output: &Output) -> Result<()> {
    let findings = mirror.check().await;
    for finding in &findings {
        let level = match finding.level {
            Level::Ok => "ok",
            Level::Warning => "warning",
            Level::Blocker => "BLOCKER",
        };
        match output.json {
            true => println!("{}", json!(finding)),
            false if finding.subject == GRANT => println!("{}", finding.message),
            false => println!("{level:8} {:13} {}", finding.subject, text::on_a_line(&finding.message)),
        }
    }
    let blockers = findings.iter().filter(|finding| finding.level == Level::Blocker).count();
    ensure!(blockers == 0, "found {}", text::count(blockers, "blocker"));
    Ok(())
}

async fn verify(mirror: &Mirror, patterns: &[String], output: &Output) -> Result<()> {
    let show = |found: &Verified| match (&found.difference, output.json) {
        (_, true) => println!("{}", json!(found)),
        (Some(difference), false) => println!("{}/{}: DIFFERENT: {difference}", found.topic, found.partition),
        (None, false) => {
            let Verified { topic, partition, from, to, records, .. } = found;
            println!("{topic}/{partition}: {} equal in offsets [{from}, {to})", text::count(*records, "record"));
        }
    };
    let verified = mirror.verify(patterns, &show).await?;
    let different = verified.iter().filter(|found| found.difference.is_some()).count();
    ensure!(different == 0, "found a difference in {}", text::count(different, "partition"));
    Ok(())
}

async fn failover(patterns: &[String], dry_run: bool, yes: bool, connect: &Connect, output: &Output) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let failover = Failover::plan(&admin, patterns).await?;
    if failover.topics.is_empty() {
        eprintln!("the topics are promoted already");
    } else {
        confirm_failover(&failover.topics, yes || dry_run)?;
    }
    show_promoted(&failover.apply(&admin, dry_run, &progress).await?, output);
    Ok(())
}

fn confirm_failover(topics: &[TopicStatus], yes: bool) -> Result<()> {
    let rows = topics.iter().map(|topic| {
        let ages = topic.partitions.iter().map(|partition| partition.reported_seconds_ago);
        let oldest = ages.collect::<Option<Vec<u64>>>().and_then(|ages| ages.into_iter().max());
        let reported = oldest.map_or_else(|| "never".to_owned(), |seconds| format!("{} ago", text::spoken(seconds)));
        let lag = match topic.lag_records.map(text::number) {
            Some(lag) if topic.partitions.iter().all(|partition| partition.stopped.is_none()) => lag,
            Some(lag) => format!("unknown, at least {lag}"),
            None => "unknown".to_owned(),
        };
        vec![topic.topic.clone(), lag, reported]
    });
    eprintln!("{}", table::lines(&["TOPIC", "LAST KNOWN LAG", "REPORTED"], &rows.collect::<Vec<_>>()).trim_end());
    for topic in topics {
        topic.note.iter().for_each(|note| progress(note));
        if let Some(reason) = topic.partitions.iter().find_map(|partition| partition.stopped.as_ref()) {
            eprintln!("{} is not being copied, so its lag can be higher: {}", topic.topic, text::on_a_line(reason));
        }
    }
    eprintln!(
        "Records that the mirror has not copied are lost, and the source is not fenced. If it is reachable, use \
         `esker mirror promote`."
    );
    if !yes {
        ensure!(
            std::io::stdin().is_terminal(),
            "cannot ask for confirmation, because stdin is not a terminal: add --yes"
        );
        if force_close::ask("To continue, type failover: ")? != "failover" {
            bail!("nothing was changed");
        }
    }
    Ok(())
}

async fn unarchive(name: &str, yes: bool, connect: &Connect) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let Some(topic) = admin.mirror(name).await?.filter(|topic| topic.archive) else {
        bail!("topic {name} is not an archive");
    };
    ensure!(yes, "the mirror would delete the records of {name} that its source no longer has: add --yes");
    admin
        .set_mirror(vec![MirrorChange::new(name, &topic.id, topic.state(), topic.state()).with_archive(false)])
        .await?;
    eprintln!("{name} is an ordinary mirror; a process with keep-history makes it an archive again");
    Ok(())
}

fn show_promoted(topics: &[Promoted], output: &Output) {
    for topic in topics {
        match output.json {
            true => println!("{}", json!(topic)),
            false => println!("{} is promoted and accepts producers", topic.topic),
        }
    }
}
