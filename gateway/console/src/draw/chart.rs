//! Line charts over time, in a box of 600 by 100.

use std::fmt::Write;

use esker_display::text;

use crate::history::Values;

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 100.0;
/// The time axis covers the shortest of these that holds all samples.
const MINUTES: [i64; 5] = [1, 5, 15, 30, 60];
/// Samples that are further apart are not connected.
const GAP_MS: i64 = 45_000;
/// Rows of the table under a chart, and of its tooltips.
const ROWS_MAX: usize = 30;

#[derive(Clone, Copy, Debug)]
pub enum Unit {
    BytesPerSecond,
    Records,
    Seconds,
}

#[derive(Debug)]
pub struct Chart {
    pub title: &'static str,
    pub lines: Vec<Line>,
    /// Labels of the value axis, from the top.
    pub scale: [String; 3],
    pub minutes: i64,
    /// The newest first. Empty: there is no sample yet.
    pub rows: Vec<Row>,
}

#[derive(Debug)]
pub struct Line {
    pub name: &'static str,
    pub now: String,
    pub path: String,
    pub area: String,
}

#[derive(Debug)]
pub struct Row {
    pub time: String,
    pub values: Vec<String>,
    /// The part of the chart that shows this row as its tooltip.
    pub x: String,
    pub width: String,
}

impl Chart {
    /// `lines`: the name of each, and its index in a sample.
    pub fn new(title: &'static str, unit: Unit, lines: &[(&'static str, usize)], samples: &[(i64, Values)]) -> Self {
        let end = samples.last().map_or(0, |(at, _)| *at);
        let age = samples.first().map_or(0, |(at, _)| end - at);
        let minutes = MINUTES.into_iter().find(|minutes| age <= minutes * 60_000).unwrap_or(60);
        let highest = samples.iter().flat_map(|(_, values)| lines.iter().map(move |(_, index)| values[*index])).max();
        let top = unit.top(highest.unwrap_or(0));
        let x = |at: i64| (WIDTH * (1.0 - (end - at) as f64 / (minutes * 60_000) as f64)).max(0.0);
        let line = |&(name, index): &(&'static str, usize)| {
            let (mut path, mut area) = (String::new(), String::new());
            for run in samples.chunk_by(|a, b| b.0 - a.0 <= GAP_MS) {
                let y = |values: &Values| HEIGHT * (1.0 - values[index] as f64 / top as f64);
                let points: Vec<_> = run.iter().map(|(at, values)| format!("{:.1} {:.1}", x(*at), y(values))).collect();
                let (points, first) = (points.join("L"), x(run[0].0));
                // Writing to a string cannot fail. `h0` makes a single sample a dot.
                let _ = write!(path, "M{points}h0");
                let _ = write!(area, "M{points}V{HEIGHT}H{first:.1}Z");
            }
            let now = samples.last().map_or_else(|| "–".to_owned(), |(_, values)| unit.show(values[index]));
            Line { name, now, path, area }
        };
        let stride = samples.len().div_ceil(ROWS_MAX).max(1);
        let mut right = WIDTH;
        let row = |(at, values): &(i64, Values)| {
            let left = (x(*at) - WIDTH / (2 * ROWS_MAX) as f64).max(0.0);
            let width = std::mem::replace(&mut right, left) - left;
            Row {
                time: text::second(*at).split_once(' ').map(|(_, time)| time.to_owned()).unwrap_or_default(),
                values: lines.iter().map(|(_, index)| unit.show(values[*index])).collect(),
                x: format!("{left:.1}"),
                width: format!("{width:.1}"),
            }
        };
        let rows = samples.iter().rev().step_by(stride).map(row).collect();
        let scale = [unit.show(top), unit.show(top / 2), "0".to_owned()];
        Self { title, lines: lines.iter().map(line).collect(), scale, minutes, rows }
    }

    pub fn of_traffic(samples: &[(i64, Values)], lag_title: &'static str) -> Vec<Self> {
        vec![
            Self::new("Throughput", Unit::BytesPerSecond, &[("Produced", 0), ("Consumed", 1)], samples),
            Self::new(lag_title, Unit::Records, &[("Records", 2)], samples),
        ]
    }

    pub fn of_subscription(samples: &[(i64, Values)]) -> Vec<Self> {
        vec![
            Self::new("Unacknowledged records", Unit::Records, &[("Backlog", 0), ("In flight", 2)], samples),
            Self::new("Age of the oldest one", Unit::Seconds, &[("Age", 1)], samples),
        ]
    }

    pub fn of_group(samples: &[(i64, Values)]) -> Vec<Self> {
        vec![
            Self::new("Lag", Unit::Records, &[("Records", 0)], samples),
            Self::new("Age of the oldest unconsumed record", Unit::Seconds, &[("Age", 1)], samples),
        ]
    }
}

impl Unit {
    fn show(self, value: u64) -> String {
        match self {
            Self::BytesPerSecond => format!("{}/s", text::bytes(value)),
            Self::Records => text::number(value),
            Self::Seconds => text::spoken(value),
        }
    }

    /// A round value at or above `highest`, whose half is round too.
    fn top(self, highest: u64) -> u64 {
        let scaled = |base: u64, steps: &'static [u64]| {
            let powers = std::iter::successors(Some(1_u64), move |power| power.checked_mul(base));
            let mut tops = powers.flat_map(|power| steps.iter().map(move |step| step.saturating_mul(power)));
            tops.find(|top| *top >= highest).unwrap_or(u64::MAX)
        };
        match self {
            Self::BytesPerSecond => highest.max(1 << 10).checked_next_power_of_two().unwrap_or(u64::MAX),
            Self::Records => scaled(10, &[10, 20, 40, 60]),
            Self::Seconds if highest <= 86_400 => [10, 60, 240, 600, 1_800, 3_600, 14_400, 43_200]
                .into_iter()
                .find(|top| *top >= highest)
                .unwrap_or(86_400),
            Self::Seconds => highest.checked_next_multiple_of(2 * 86_400).unwrap_or(u64::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_become_lines_with_gaps() {
        let samples = [(60_000, [0, 0, 0]), (90_000, [50, 0, 0]), (360_000, [100, 0, 0])];
        let chart = Chart::new("Lag", Unit::Records, &[("Records", 0)], &samples);
        assert_eq!((chart.minutes, &chart.scale), (5, &["100", "50", "0"].map(str::to_owned)));
        assert_eq!(chart.lines[0].path, "M0.0 100.0L60.0 50.0h0M600.0 0.0h0");
        assert_eq!((chart.lines[0].now.as_str(), chart.rows[0].time.as_str()), ("100", "00:06:00"));
    }

    #[test]
    fn every_value_fits_its_axis() {
        for unit in [Unit::BytesPerSecond, Unit::Records, Unit::Seconds] {
            for value in [0, 1, 61, 86_401, 1 << 40, u64::MAX] {
                assert!(unit.top(value) >= value.max(1), "{unit:?} {value}");
            }
            assert!(Chart::new("", unit, &[("", 0)], &[]).rows.is_empty());
        }
    }
}
