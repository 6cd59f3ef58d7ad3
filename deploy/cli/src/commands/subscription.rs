//! `esker subscription`.

use anyhow::{Context, Result, bail};
use esker_client::{Admin, Backlog, DeadLetters, RedriveOptions};
use esker_display::text;
use esker_wire::native::{SubscriptionInfo, SubscriptionPartition, is_redrive_position};
use futures_util::{StreamExt, stream};
use serde_json::{Map, Value, json};

use super::{connect, group, table};
use crate::args::{Configs, Mode, Subscription, Target};
use crate::parse;

/// Subscriptions whose backlog is requested at once.
const CONCURRENCY: usize = 16;

pub async fn run(command: Subscription) -> Result<()> {
    match command {
        Subscription::Create { target, from, configs } => {
            let settings = settings(configs)?;
            let (admin, topic, name) = open(target).await?;
            if !admin.create_subscription(&topic, &name, from, &borrowed(&settings)).await? {
                bail!("subscription {topic}/{name} already exists; change it with `esker subscription alter`");
            }
            eprintln!("created subscription {topic}/{name}");
            if settings.iter().all(|(key, _)| key != "esker.filter")
                && let Ok(info) = admin.describe_subscription(&topic, &name).await
                && let Some(filter) = info.settings.iter().find(|at| at.key == "esker.filter" && !at.value.is_empty())
            {
                eprintln!(
                    "warning: it has the filter {:?} of group {name}; `esker subscription alter --reset esker.filter` removes it",
                    filter.value
                );
            }
        }
        Subscription::List { topic, internal, connect, output } => {
            list(&connect::connect(&connect).await?.admin(), topic.as_deref(), internal, output.json).await?;
        }
        Subscription::Describe { target, output } => {
            let (admin, topic, name) = open(target).await?;
            let info = admin.describe_subscription(&topic, &name).await?;
            let dead = admin
                .count_dead_letters(&info)
                .await
                .inspect_err(|error| eprintln!("cannot count the dead letters: {error}"));
            describe(&info, &admin.subscription_status(&topic, &name).await?, dead.ok(), output.json);
        }
        Subscription::Alter { target, configs, reset, all_topics } => {
            let settings = settings(configs)?;
            if settings.is_empty() && reset.is_empty() {
                bail!("nothing to change: pass --mode, --filter, --config or --reset");
            }
            let (admin, topic, name) = open(target).await?;
            let reset: Vec<&str> = reset.iter().map(String::as_str).collect();
            match all_topics {
                true => admin.alter_subscription(&topic, &name, &borrowed(&settings), &reset).await?,
                false => admin.alter_subscription_checked(&topic, &name, &borrowed(&settings), &reset).await?,
            }
            eprintln!("altered subscription {topic}/{name}");
            let all = admin.list_subscriptions(None).await.unwrap_or_default();
            for other in all.iter().filter(|other| other.name == name && other.topic != topic) {
                eprintln!("also altered {}/{name}, which shares its configs", other.topic);
            }
        }
        Subscription::WhyStuck { target, output } => {
            let (admin, topic, name) = open(target).await?;
            why_stuck(&topic, &admin.subscription_status(&topic, &name).await?, output.json);
        }
        Subscription::Redrive { target, cause, republish, output } => {
            let (admin, topic, name) = open(target).await?;
            let mut options = RedriveOptions::default();
            (options.cause, options.republish) = (cause, republish);
            let done = admin.redrive(&topic, &name, options).await?;
            match output.json {
                true => println!(
                    "{}",
                    json!({ "redriven": done.redriven, "republished": done.republished, "gone": done.gone })
                ),
                false => println!("{} redriven, {} republished", done.redriven, done.republished),
            }
            if done.gone > 0 {
                bail!(
                    "no original record is left for {}: run it again with --republish",
                    text::count(done.gone, "dead letter")
                );
            }
        }
        Subscription::Skip { target, partition, offset } => {
            let (admin, topic, name) = open(target).await?;
            if !admin.skip_record(&topic, &name, partition, offset).await? {
                bail!("offset {offset} of {topic}/{partition} is already acknowledged in subscription {name}");
            }
            eprintln!("skipped offset {offset} of {topic}/{partition} in subscription {name}");
        }
        Subscription::Reset { target, to, partitions, dry_run, output } => {
            let (admin, topic, name) = open(target).await?;
            let moves = admin.plan_subscription_reset(&topic, &name, to, &partitions).await?.moves;
            if !dry_run {
                admin.apply_subscription_reset(&topic, &name, &moves).await?;
            }
            group::show_moves(&moves, to, output.json);
            let done = if dry_run { "would reset" } else { "reset" };
            eprintln!("{done} {} of subscription {topic}/{name}", text::count(moves.len(), "partition"));
        }
        Subscription::Delete { target } => {
            let (admin, topic, name) = open(target).await?;
            admin.delete_subscription(&topic, &name).await?;
            eprintln!("deleted subscription {topic}/{name}");
        }
    }
    Ok(())
}

async fn open(target: Target) -> Result<(Admin, String, String)> {
    Ok((connect::connect(&target.connect).await?.admin(), target.name.0, target.name.1))
}

fn settings(configs: Configs) -> Result<Vec<(String, String)>> {
    let mode = configs.mode.map(|mode| match mode {
        Mode::Shared => "shared",
        Mode::Key => "key",
        Mode::Failover => "failover",
        Mode::Exclusive => "exclusive",
    });
    let mut settings = parse::settings(&configs.settings)?;
    settings.extend(mode.map(|mode| ("esker.mode".to_owned(), mode.to_owned())));
    settings.extend(configs.filter.map(|filter| ("esker.filter".to_owned(), filter)));
    Ok(settings)
}

fn borrowed(settings: &[(String, String)]) -> Vec<(&str, &str)> {
    settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}

async fn list(admin: &Admin, topic: Option<&str>, internal: bool, json: bool) -> Result<()> {
    let mut all = admin.list_subscriptions(topic).await.context("cannot list subscriptions")?;
    all.retain(|info| json || internal || !is_redrive_position(&info.name));
    let statuses = stream::iter(&all).map(|info| admin.subscription_status(&info.topic, &info.name));
    let statuses: Vec<_> = statuses.buffered(CONCURRENCY).collect().await;
    let mut rows = Vec::new();
    for (info, status) in all.iter().zip(statuses) {
        let status = status.inspect_err(|error| eprintln!("{}/{}: {error}", info.topic, info.name));
        let backlog = status.ok().and_then(|partitions| Backlog::of(&partitions));
        if json {
            println!("{}", summary(info, backlog));
            continue;
        }
        let mut row = vec![info.topic.clone(), info.name.clone(), info.kind.clone(), info.mode.clone()];
        row.extend(match backlog {
            Some(b) => {
                [b.consumers.to_string(), text::number(b.records), text::number(b.in_flight), age(b.oldest_age_ms)]
            }
            None => ["?"; 4].map(str::to_owned),
        });
        rows.push(row);
    }
    if !json {
        table::print(&["TOPIC", "SUBSCRIPTION", "TYPE", "MODE", "CONSUMERS", "BACKLOG", "IN FLIGHT", "OLDEST"], &rows);
    }
    Ok(())
}

fn summary(info: &SubscriptionInfo, backlog: Option<Backlog>) -> Value {
    json!({ "topic": info.topic, "subscription": info.name, "type": info.kind, "mode": info.mode,
        "dead_letter_topic": info.dead_letter_topic, "consumers": backlog.map(|b| b.consumers),
        "backlog": backlog.map(|b| b.records), "in_flight": backlog.map(|b| b.in_flight),
        "oldest_age_ms": backlog.map(|b| b.oldest_age_ms) })
}

fn partition(p: &SubscriptionPartition) -> Value {
    json!({ "partition": p.partition, "start_offset": p.start_offset, "end_offset": p.end_offset, "backlog": p.backlog,
        "in_flight": p.in_flight, "waiting": p.waiting, "blocked_keys": p.blocked_keys, "consumers": p.consumers,
        "oldest_age_ms": p.oldest_age_ms, "reason": p.reason, "detail": p.detail })
}

fn age(ms: u64) -> String {
    if ms == 0 { "-".to_owned() } else { text::spoken(ms / 1_000) }
}

fn describe(info: &SubscriptionInfo, partitions: &[SubscriptionPartition], dead: Option<DeadLetters>, json: bool) {
    let backlog = Backlog::of(partitions);
    if json {
        let mut document = summary(info, backlog);
        let configs = info.settings.iter().map(|setting| (setting.key.clone(), setting.value.as_str().into()));
        document["configs"] = configs.collect::<Map<_, _>>().into();
        document["dead_letters"] = dead.map(|dead| dead.records).into();
        document["dead_letters_complete"] = dead.is_some_and(|dead| dead.is_complete).into();
        document["partitions"] = partitions.iter().map(partition).collect();
        println!("{document}");
        return;
    }
    let records = backlog.map_or_else(|| "unknown".to_owned(), |backlog| text::count(backlog.records, "record"));
    let name = text::on_a_line(&info.name);
    println!("{}/{name}: {}, {} mode, backlog {records}", info.topic, info.kind, info.mode);
    if let Some(dead) = dead.filter(|_| !info.dead_letter_topic.is_empty()) {
        println!("dead letters in {}: {}", info.dead_letter_topic, text::dead_letters(&dead));
    }
    for setting in &info.settings {
        println!("  {}={}", setting.key, text::on_a_line(&setting.value));
    }
    let row = |p: &SubscriptionPartition| {
        let mut row = vec![p.partition.to_string(), p.start_offset.to_string(), p.end_offset.to_string()];
        row.extend([p.backlog, p.in_flight, p.waiting, p.consumers.into()].map(text::number));
        row.extend([age(p.oldest_age_ms), p.reason.clone()]);
        row
    };
    let head = ["PARTITION", "START", "END", "BACKLOG", "IN FLIGHT", "WAITING", "CONSUMERS", "OLDEST", "STATE"];
    table::print(&head, &partitions.iter().map(row).collect::<Vec<_>>());
}

/// One line for each partition with a backlog, the oldest first.
fn why_stuck(topic: &str, partitions: &[SubscriptionPartition], json: bool) {
    let mut behind: Vec<_> = partitions.iter().filter(|p| p.backlog > 0 || !p.is_available()).collect();
    behind.sort_by_key(|p| std::cmp::Reverse(p.oldest_age_ms));
    if behind.is_empty() && !json {
        println!("not stuck: all records are acknowledged");
    }
    for p in behind {
        if json {
            println!("{}", partition(p));
            continue;
        }
        let (age, detail) = (text::spoken(p.oldest_age_ms / 1_000), text::on_a_line(&p.detail));
        let oldest = if p.oldest_age_ms > 0 {
            format!(" (oldest unacked: offset {}, {age})", p.start_offset)
        } else {
            String::new()
        };
        println!("{topic}/{}: {}: {detail}{oldest}", p.partition, p.reason);
    }
}
