//! What a recovery that adopts the bookies has kept and lost.

use esker_cache::recover::{Base, Plan};
use esker_cli::commands::table::{self, moment};
use esker_gateway_core::adopt::{Adopted, LOST_AND_FOUND, Survey};
use esker_metadata_core::{BookieState, LostRange, State};
use serde_json::{Value, json};

pub struct Report<'a> {
    /// The source, with the topics for unknown partitions.
    pub base: &'a Base,
    pub plan: Option<&'a Plan>,
    pub survey: &'a Survey,
    pub state: &'a State,
    pub partitions: &'a [Adopted],
}

impl Report<'_> {
    pub fn print(&self, json: bool) {
        let incarnation = self.state.cluster().map_or(0, |cluster| cluster.incarnation);
        let Base { backup, cluster, state: source, .. } = self.base;
        let origin = if backup.node == 0 { "survivor" } else { "backup" };
        let adopted: Vec<&str> = self.survey.bookies().iter().map(|bookie| bookie.name.as_str()).collect();
        let expected = source.bookies().filter(|bookie| bookie.state != BookieState::Lost);
        let lost = expected.filter(|bookie| self.state.member(bookie.member()).is_none());
        let lost: Vec<&str> = lost.map(|bookie| bookie.name.as_str()).collect();
        let unknown =
            self.partitions.iter().filter(|one| self.topic(one) == format!("{LOST_AND_FOUND}{}", one.record.id));
        let unknown: Vec<&str> = unknown.map(|one| self.topic(one)).collect();
        let strange = self.plan.iter().flat_map(|plan| &plan.strange).filter(|(id, _)| source.partition(*id).is_none());
        let complete = self.partitions.iter().all(|one| one.report.lost.is_empty() && !one.report.jumped);
        if json {
            let strange: Vec<Value> = strange.map(|(id, objects)| json!({ "id": id.0, "objects": objects })).collect();
            let listed = |deleted: bool| -> Vec<Value> {
                let chosen = self.partitions.iter().filter(|one| self.state.is_trashed(one.record.topic) == deleted);
                chosen.map(|one| self.as_json(one)).collect()
            };
            println!(
                "{}",
                json!({ "cluster_id": cluster.id.to_string(), "incarnation": incarnation, "source": origin,
                    "revision": backup.revision, "taken_ms": source.wall().0, "complete": complete, "partitions": listed(false),
                    "deleted_partitions": listed(true),
                    "adopted_bookies": adopted, "given_up": lost, "lost_and_found": unknown,
                    "unknown_partitions": strange, "notes": self.notes() })
            );
            return;
        }
        let taken = moment(source.wall().0);
        println!(
            "cluster {}, incarnation {incarnation}, from the {origin} at revision {} of {taken}",
            cluster.id, backup.revision
        );
        let shown = self.partitions.iter().filter(|one| {
            let is_internal = self.state.topic(one.record.topic).is_some_and(|topic| topic.internal);
            !is_internal || one.report.jumped || !one.report.lost.is_empty()
        });
        let rows: Vec<Vec<String>> = shown.map(|one| self.as_row(one)).collect();
        table::print(&["PARTITION", "RECORDS", "SEGMENTS ADOPTED", "LOST", "NEXT OFFSET"], &rows);
        println!("adopted bookies: {}", adopted.join(", "));
        if !lost.is_empty() {
            println!("lost bookies: {}", lost.join(", "));
        }
        for topic in unknown {
            println!(
                "topic {topic} holds a partition that was created after the source; its original topic is unknown"
            );
        }
        for (id, objects) in strange {
            println!("partition {id} was created after the source; its {objects} objects stay in the bucket");
        }
        self.notes().iter().for_each(|note| println!("note: {note}"));
        match complete {
            true => println!("no acknowledged record is lost"),
            false => println!("acknowledged records may be lost: see the column LOST"),
        }
        println!("changes to topics, users, ACLs and quotas after {taken} are lost");
    }

    fn topic(&self, adopted: &Adopted) -> &str {
        self.state.topic(adopted.record.topic).map_or("", |topic| &topic.name)
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.plan.map_or(&self.base.notes, |plan| &plan.notes).clone();
        for one in self.partitions {
            let name = format!("{}/{}", self.topic(one), one.record.index);
            if let Some(LostRange { from, to }) = one.report.deleted {
                notes.push(format!("{name}: offsets {from}..{to} are gone and count as deleted by retention"));
            }
            for segment in &one.report.unplaced {
                notes.push(format!(
                    "{name}: segment {segment} is damaged or incomplete; bookies keep it for at least 72 h"
                ));
            }
        }
        notes
    }

    fn as_row(&self, adopted: &Adopted) -> Vec<String> {
        let Adopted { record, report, .. } = adopted;
        let mut lost: Vec<String> = report.lost.iter().map(|range| format!("{}..{}", range.from, range.to)).collect();
        lost.extend(report.jumped.then(|| format!("{}..?", report.end)));
        vec![
            format!("{}/{}", self.topic(adopted), record.index),
            format!("{}..{}", record.log_start, report.end),
            report.adopted.to_string(),
            if lost.is_empty() { "-".to_owned() } else { lost.join(" ") },
            record.next_offset.to_string(),
        ]
    }

    fn as_json(&self, adopted: &Adopted) -> Value {
        let Adopted { record, report, .. } = adopted;
        let range = |range: &LostRange| json!([range.from, range.to]);
        json!({ "topic": self.topic(adopted), "partition": record.index, "id": record.id.0, "log_start": record.log_start,
            "end": report.end, "goes_on_at": record.next_offset, "adopted_segments": report.adopted,
            "missing": report.lost.iter().map(range).collect::<Vec<_>>(), "retired": report.deleted.as_ref().map(range),
            "end_unknown": report.jumped })
    }
}
