//! `esker mirror status`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use esker_display::text;
use esker_mirror::{Mirror, PartitionStatus, TopicStatus};
use serde_json::json;

use crate::args::Output;
use crate::commands::table;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// `--wait` fails if the same obstacle lasts this long.
const STALLED_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Obstacle(Option<(String, Duration)>);

impl Obstacle {
    /// `key` identifies what keeps the mirror from advancing at the time `now`. Returns whether that has lasted too long.
    fn has_lasted(&mut self, now: Duration, key: Option<String>) -> bool {
        self.0 = key.map(|key| self.0.take().filter(|(known, _)| *known == key).unwrap_or((key, now)));
        self.0.as_ref().is_some_and(|(_, since)| now.saturating_sub(*since) >= STALLED_AFTER)
    }
}

/// The first topic or partition that no process is copying.
fn uncopied(topics: &[TopicStatus]) -> Option<String> {
    topics.iter().filter(|topic| topic.is_copied()).find_map(|topic| {
        let idle = topic.partitions.iter().find(|one| one.stopped.is_some() || one.reported_seconds_ago.is_none());
        let idle = idle.map(|one| format!("{}/{} at offset {}", topic.topic, one.partition, one.target_end));
        idle.or_else(|| topic.lag_records.is_none().then(|| topic.topic.clone()))
    })
}

pub async fn live(mirror: &Mirror, wait: Option<Duration>, output: &Output) -> Result<()> {
    let Some(wait) = wait else { return show(&mirror.status(true).await?, output) };
    let (started, mut told) = (Instant::now(), Instant::now());
    // The source's ends at the first look. A busy source is always ahead of the target.
    let (mut goals, mut obstacle) = (BTreeMap::new(), Obstacle::default());
    loop {
        let is_due = told.elapsed() >= PROGRESS_INTERVAL;
        let topics = match mirror.status(is_due).await {
            Err(error) if error.retriable() && started.elapsed() < wait => {
                if obstacle.has_lasted(started.elapsed(), Some(String::new())) {
                    return Err(error.into());
                }
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            topics => topics?,
        };
        ensure!(!topics.is_empty(), "no topic of the source matches `topics`, or the mirror's user may describe none");
        let behind = topics.iter().filter(|topic| topic.is_copied() && !has_reached(topic, &mut goals)).count();
        if let Some(topic) = topics.iter().find(|topic| topic.note.is_some() && topic.lag_records != Some(0)) {
            show(&topics, output)?;
            bail!(
                "{} is {} and cannot catch up; to wait for the others, add it to `exclude`",
                topic.topic,
                topic.state
            );
        }
        let uncopied = uncopied(&topics);
        if obstacle.has_lasted(started.elapsed(), uncopied.clone()) {
            show(&topics, output)?;
            bail!("no process is copying {}: start `esker mirror run`, or read its log", uncopied.unwrap_or_default());
        }
        if behind == 0 || started.elapsed() >= wait {
            show(&topics, output)?;
            ensure!(behind == 0, "timed out with {} behind the source", text::count(behind, "topic"));
            return Ok(());
        }
        if is_due {
            let copied = || topics.iter().filter(|topic| topic.is_copied());
            let lag = copied().filter_map(|topic| topic.lag_records).fold(0, i64::saturating_add);
            let left = copied().try_fold(0, |longest, topic| Some(topic.seconds_left?.max(longest)));
            eprintln!(
                "{} behind; time left: {}",
                text::count(lag, "record"),
                left.map_or_else(|| "unknown".to_owned(), text::spoken)
            );
            if let Some(reason) = copied().flat_map(|topic| &topic.partitions).find_map(|one| one.stopped.as_ref()) {
                eprintln!("a partition has stopped: {}", text::on_a_line(reason));
            }
            told = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn has_reached(topic: &TopicStatus, goals: &mut BTreeMap<(String, u32), i64>) -> bool {
    let mut is_behind = |partition: &PartitionStatus| {
        let Some(end) = partition.source_end else { return true };
        let goal = *goals.entry((topic.topic.clone(), partition.partition)).or_insert(end);
        partition.target_end < goal || partition.stopped.is_some()
    };
    topic.lag_records.is_some() && topic.partitions.iter().filter(|partition| is_behind(partition)).count() == 0
}

/// Fails if a partition is stopped.
pub fn show(topics: &[TopicStatus], output: &Output) -> Result<()> {
    // By topic and reason, since one cause usually stops many partitions.
    let mut stopped: BTreeMap<(&str, &str), Vec<u32>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            if let Some(reason) = &partition.stopped {
                stopped.entry((topic.topic.as_str(), reason.as_str())).or_default().push(partition.partition);
            }
        }
    }
    if output.json {
        topics.iter().for_each(|topic| println!("{}", json!(topic)));
    } else {
        let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
        let row = |topic: &TopicStatus| {
            let is_behind = topic.lag_records != Some(0);
            vec![
                topic.topic.clone(),
                topic.state.to_owned(),
                topic.partitions.len().to_string(),
                or_dash(topic.lag_records.map(text::number)),
                or_dash(topic.lag_seconds.filter(|_| is_behind).map(text::spoken)),
                or_dash(topic.seconds_left.filter(|_| is_behind).map(text::spoken)),
            ]
        };
        table::print(
            &["TOPIC", "STATE", "PARTITIONS", "LAG", "BEHIND", "TIME LEFT"],
            &topics.iter().map(row).collect::<Vec<_>>(),
        );
        for ((topic, reason), partitions) in &stopped {
            let more = if partitions.len() > 1 { format!(" and {} more", partitions.len() - 1) } else { String::new() };
            println!("stopped: {topic}/{}{more}: {}", partitions[0], text::on_a_line(reason));
        }
        for topic in topics {
            topic.note.iter().for_each(|note| println!("{note}"));
            if let Some(back) = topic.back.as_ref().filter(|back| back.running == Some(true)) {
                println!(
                    "`back` is copying {}: the source lacks {}",
                    topic.topic,
                    text::count(back.lag_records, "offset")
                );
            }
        }
        if topics.iter().any(|topic| topic.state == "missing") {
            eprintln!(
                "`esker mirror run` creates missing topics; if they stay missing, `esker mirror check` gives the reason"
            );
        }
    }
    let count: usize = stopped.values().map(Vec::len).sum();
    ensure!(count == 0, "the mirror has stopped in {}", text::count(count, "partition"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_obstacle_ends_the_wait() {
        let mut obstacle = Obstacle::default();
        let seen = [(0, Some("a")), (70, Some("b")), (80, None), (140, Some("b")), (200, Some("b"))];
        let ended = seen.map(|(now, key)| obstacle.has_lasted(Duration::from_secs(now), key.map(str::to_owned)));
        assert_eq!(ended, [false, false, false, false, true]);
    }
}
