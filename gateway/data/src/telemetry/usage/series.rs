//! Series of a family that has one for each of many names. A family may have a thousand: those of the largest. What passes for all others
//! is told together, under [`OTHER`]. No series ever goes back, whoever is among the largest.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::Hash;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::telemetry::metrics::label;

/// Series with a name of their own in a family.
const MOST: usize = 1_000;
/// Whoever has this very name is told with the others.
pub const OTHER: &str = "other";

/// A name, and a word of ours beside it.
type Named = (String, &'static str);

/// Totals that only grow, by whose they are and a word of ours.
#[derive(Debug)]
pub struct Series<K> {
    cells: HashMap<(K, &'static str), Cell>,
    shown: usize,
    others: BTreeMap<&'static str, u64>,
}

#[derive(Debug, Default)]
struct Cell {
    total: u64,
    /// What of it passed while it had a series.
    own: u64,
    is_shown: bool,
}

impl<K> Default for Series<K> {
    fn default() -> Self {
        Self { cells: HashMap::new(), shown: 0, others: BTreeMap::new() }
    }
}

impl<K: Clone + Eq + Hash + Ord> Series<K> {
    pub fn add(&mut self, whose: &K, word: &'static str, more: u64) {
        if more == 0 {
            return;
        }
        let cell = self.cells.entry((whose.clone(), word)).or_insert_with(|| {
            let is_shown = self.shown < MOST;
            self.shown += usize::from(is_shown);
            Cell { is_shown, ..Cell::default() }
        });
        cell.total += more;
        *if cell.is_shown { &mut cell.own } else { self.others.entry(word).or_default() } += more;
    }

    /// Forgets everybody else.
    pub fn keep(&mut self, is_there: impl Fn(&K) -> bool) {
        self.cells.retain(|(whose, _), _| is_there(whose));
        self.shown = self.cells.values().filter(|cell| cell.is_shown).count();
    }

    /// `name`: None for who needs no series any more.
    pub fn encode(
        &mut self,
        encoder: &mut DescriptorEncoder<'_>,
        of: &Family,
        name: impl Fn(&K) -> Option<String>,
    ) -> fmt::Result {
        of.encode_totals(encoder, self.tell(name))
    }

    fn tell(&mut self, name: impl Fn(&K) -> Option<String>) -> Vec<(Named, u64)> {
        self.rank();
        let mut others = self.others.clone();
        let mut told = Vec::with_capacity(self.shown + others.len());
        for ((whose, word), cell) in self.cells.iter().filter(|(_, cell)| cell.is_shown) {
            match name(whose) {
                Some(name) if name == OTHER => *others.entry(word).or_default() += cell.own,
                Some(name) => told.push(((name, *word), cell.own)),
                None => {}
            }
        }
        told.extend(others.into_iter().map(|(word, total)| ((OTHER.to_owned(), word), total)));
        told
    }

    /// Gives those that are the largest now series of their own from now on.
    fn rank(&mut self) {
        if self.cells.len() > self.shown {
            let mut order: Vec<_> = self.cells.iter_mut().collect();
            order.sort_unstable_by(|(a, x), (b, y)| (y.total, a).cmp(&(x.total, b)));
            order.iter_mut().zip(0..).for_each(|((_, cell), place)| cell.is_shown = place < MOST);
            self.shown = order.len().min(MOST);
        }
    }
}

/// Sizes as they are now: those of the largest, and what all others come to.
pub fn largest(mut sizes: Vec<(Named, u64)>) -> Vec<(Named, u64)> {
    sizes.sort_unstable_by(|(a, x), (b, y)| (*a.0 == *OTHER, y, a).cmp(&(*b.0 == *OTHER, x, b)));
    let named = sizes.iter().take(MOST).take_while(|((name, _), _)| name != OTHER).count();
    let mut others: BTreeMap<&'static str, u64> = BTreeMap::new();
    for ((_, word), size) in sizes.drain(named..) {
        *others.entry(word).or_default() += size;
    }
    sizes.extend(others.into_iter().map(|(word, size)| ((OTHER.to_owned(), word), size)));
    sizes
}

/// A family and its two labels.
pub struct Family {
    pub name: &'static str,
    pub help: &'static str,
    pub labels: [&'static str; 2],
}

impl Family {
    pub fn encode_totals(&self, encoder: &mut DescriptorEncoder<'_>, totals: Vec<(Named, u64)>) -> fmt::Result {
        self.encode(encoder, totals, ConstCounter::new)
    }

    pub fn encode_sizes(&self, encoder: &mut DescriptorEncoder<'_>, sizes: Vec<(Named, u64)>) -> fmt::Result {
        self.encode(encoder, sizes, |size| ConstGauge::new(i64::try_from(size).unwrap_or(i64::MAX)))
    }

    fn encode<M: EncodeMetric>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        series: Vec<(Named, u64)>,
        metric: impl Fn(u64) -> M,
    ) -> fmt::Result {
        let kind = metric(0).metric_type();
        let mut family = encoder.encode_descriptor(self.name, self.help, None, kind)?;
        for ((name, word), value) in series {
            let labels = [(self.labels[0], label(&name)), (self.labels[1], word.to_owned())];
            metric(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(told: &[(Named, u64)], name: &str) -> Option<u64> {
        told.iter().find(|((told, _), _)| told == name).map(|(_, value)| *value)
    }

    fn tell(series: &mut Series<u32>) -> Vec<(Named, u64)> {
        series.tell(|whose| Some(whose.to_string()))
    }

    #[test]
    fn the_largest_have_series_and_none_goes_back() {
        let (mut series, late) = (Series::default(), 5_000);
        for n in 0..MOST as u32 {
            series.add(&n, "quic", 10 + u64::from(n));
        }
        series.add(&late, "quic", 5);
        let told = tell(&mut series);
        assert_eq!((told.len(), of(&told, "0"), of(&told, "5000")), (MOST + 1, Some(10), None));
        assert_eq!(of(&told, OTHER), Some(5));
        // It outgrows the smallest: what it comes to until it has a series stays with the others.
        series.add(&late, "quic", 1_000);
        let told = tell(&mut series);
        assert_eq!((of(&told, "5000"), of(&told, "0"), of(&told, OTHER)), (Some(0), None, Some(1_005)));
        series.add(&late, "quic", 7);
        let told = tell(&mut series);
        assert_eq!((of(&told, "5000"), of(&told, OTHER)), (Some(7), Some(1_005)));
        series.add(&0, "quic", 10_000);
        tell(&mut series);
        series.add(&0, "quic", 1);
        assert_eq!(of(&tell(&mut series), "0"), Some(11), "it goes on where it was");
        series.keep(|whose| *whose == 0);
        assert_eq!(tell(&mut series).len(), 2);
    }

    #[test]
    fn whoever_is_called_other_is_one_of_them() {
        let mut series = Series::default();
        series.add(&1, "kafka", 1);
        series.add(&2, "kafka", 2);
        series.add(&3, "kafka", 4);
        let named = series.tell(|whose| (*whose < 3).then(|| if *whose == 1 { OTHER } else { "a" }.to_owned()));
        assert_eq!((named.len(), of(&named, OTHER), of(&named, "a")), (2, Some(1), Some(2)));
        let sizes = [("a", 1), (OTHER, 9), ("b", 2)].map(|(name, size)| ((name.to_owned(), "bucket"), size));
        let told = largest(sizes.to_vec());
        let told: Vec<_> = told.iter().map(|((name, _), size)| (name.as_str(), *size)).collect();
        assert_eq!(told, [("b", 2), ("a", 1), (OTHER, 9)]);
        let told = largest((0..3_000).map(|n| ((format!("t{n}"), "bucket"), n)).collect());
        assert_eq!((told.len(), of(&told, "t2000"), of(&told, OTHER)), (MOST + 1, Some(2_000), Some((0..2_000).sum())));
    }
}
