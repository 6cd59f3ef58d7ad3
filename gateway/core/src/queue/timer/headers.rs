//! The headers by which producers schedule, cancel and confirm records.

use std::sync::Arc;

use esker_types::Offset;
use esker_wire::batch::{Batch, DecodeLimits, Record};

/// When to forward the record, in milliseconds since the Unix epoch.
pub const DELIVER_AT: &str = "esker.deliver.at";
/// The same, in milliseconds after the record's timestamp.
pub const DELAY: &str = "esker.delay.ms";
/// The offset of an earlier record of the partition to drop.
pub const CANCELS: &str = "esker.cancels";
/// The record waits for a confirm or a cancel.
pub const PREPARED: &str = "esker.prepared";
pub const CONFIRMS: &str = "esker.confirms";
/// How often the record went through a topic with `esker.forward.delays.ms`.
pub const ATTEMPTS: &str = "esker.attempts";
/// On a check-back: where the prepared record is, and which check this is, from 1.
pub const CHECK_TOPIC: &str = "esker.check.topic";
pub const CHECK_PARTITION: &str = "esker.check.partition";
pub const CHECK_OFFSET: &str = "esker.check.offset";
pub const CHECK_COUNT: &str = "esker.check.count";

pub const SCHEDULING: [&str; 5] = [DELIVER_AT, DELAY, CANCELS, PREPARED, CONFIRMS];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Instruction {
    Schedule(Schedule),
    Cancel(Offset),
    Confirm(Offset),
    Invalid(Arc<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    pub when: When,
    pub replaces: Option<Offset>,
    pub prepared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    At(i64),
    /// A delay of a record without a timestamp: it counts from when the record is read.
    After(i64),
    /// The topic's delay for this number of attempts.
    Default {
        attempts: u32,
    },
}

impl Instruction {
    /// As milliseconds these times are in 1970. As seconds they are between 2001 and 2286.
    pub fn looks_like_seconds(&self) -> bool {
        matches!(self, Self::Schedule(Schedule { when: When::At(1_000_000_000..10_000_000_000), .. }))
    }
}

/// Checks the timer headers of a batch that is produced to a timer topic. Decompresses it.
///
/// # Errors
/// The index of the first invalid record and what is wrong with it.
pub fn check(batch: &Batch) -> Result<(), String> {
    for (index, record) in batch.records(DecodeLimits::default()).map_err(|error| error.to_string())?.enumerate() {
        parse(&record.map_err(|error| error.to_string())?)
            .map_err(|error| format!("record {index} of the batch: {error}"))?;
    }
    Ok(())
}

/// For a stored record.
pub fn instruction(record: &Record) -> Instruction {
    match parse(record) {
        Ok(
            Instruction::Cancel(target)
            | Instruction::Confirm(target)
            | Instruction::Schedule(Schedule { replaces: Some(target), .. }),
        ) if target >= record.offset => Instruction::Invalid(
            format!("{CANCELS} and {CONFIRMS} must name an earlier offset of the same partition").into(),
        ),
        Ok(instruction) => instruction,
        Err(error) => Instruction::Invalid(error.into()),
    }
}

pub fn attempts(record: &Record) -> u32 {
    number(record, ATTEMPTS).ok().flatten().map_or(0, |attempts| attempts.try_into().unwrap_or(u32::MAX))
}

fn parse(record: &Record) -> Result<Instruction, String> {
    let (at, delay) = (number(record, DELIVER_AT)?, number(record, DELAY)?);
    let (cancels, confirms) = (number(record, CANCELS)?, number(record, CONFIRMS)?);
    number(record, ATTEMPTS)?;
    let prepared = match value(record, PREPARED) {
        None | Some(b"false") => false,
        Some(b"" | b"true" | b"1") => true,
        Some(other) => return Err(invalid(PREPARED, other, "true, false or an empty value")),
    };
    let is_scheduled = at.is_some() || delay.is_some() || prepared;
    let when = match (at, delay) {
        (Some(_), Some(_)) => return Err(format!("a record cannot have both {DELIVER_AT} and {DELAY}")),
        (Some(at), None) => When::At(at),
        (None, Some(delay)) if record.timestamp_ms < 0 => When::After(delay),
        (None, Some(delay)) => When::At(record.timestamp_ms.saturating_add(delay)),
        (None, None) => When::Default { attempts: attempts(record) },
    };
    match (cancels, confirms) {
        (None, Some(offset)) if !is_scheduled => Ok(Instruction::Confirm(offset)),
        (_, Some(_)) => Err(format!("{CONFIRMS} cannot be combined with another timer header")),
        (Some(offset), None) if !is_scheduled => Ok(Instruction::Cancel(offset)),
        (replaces, None) => Ok(Instruction::Schedule(Schedule { when, replaces, prepared })),
    }
}

/// The last header of that name counts, as in Kafka's `lastHeader`.
fn value<'a>(record: &'a Record, name: &str) -> Option<&'a [u8]> {
    let header = record.headers.iter().rev().find(|header| header.key == name.as_bytes())?;
    Some(header.value.as_deref().unwrap_or_default())
}

fn number(record: &Record, name: &str) -> Result<Option<i64>, String> {
    let Some(bytes) = value(record, name) else { return Ok(None) };
    let number =
        std::str::from_utf8(bytes).ok().and_then(|text| text.trim().parse::<i64>().ok()).filter(|number| *number >= 0);
    number.map(Some).ok_or_else(|| invalid(name, bytes, "a non-negative integer as decimal text"))
}

fn invalid(name: &str, value: &[u8], expected: &str) -> String {
    format!("header {name} is \"{}\"; expected {expected}", value[..value.len().min(32)].escape_ascii())
}
