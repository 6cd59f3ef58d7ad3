//! Byte strings in memory, limited by age and by total size.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use esker_types::Time;

/// Charged for each key until it expires, also if its value was taken.
const KEY_BYTES: usize = 128;

pub struct Recent<K> {
    values: BTreeMap<K, Bytes>,
    order: VecDeque<(Time, K)>,
    bytes: usize,
    bytes_max: usize,
    age_max: Duration,
}

impl<K: Copy + Ord> Recent<K> {
    pub fn new(bytes_max: usize, age_max: Duration) -> Self {
        Self { values: BTreeMap::new(), order: VecDeque::new(), bytes: 0, bytes_max, age_max }
    }

    /// Evicts the oldest values if necessary.
    pub fn insert(&mut self, now: Time, key: K, value: Bytes) {
        self.bytes += KEY_BYTES + value.len();
        self.bytes -= self.values.insert(key, value).map_or(0, |replaced| replaced.len());
        self.order.push_back((now, key));
        self.expire(now);
    }

    pub fn expire(&mut self, now: Time) {
        while let Some((_, key)) =
            self.order.pop_front_if(|(at, _)| self.bytes > self.bytes_max || now.since(*at) >= self.age_max)
        {
            self.bytes -= KEY_BYTES;
            self.take(key);
        }
    }

    pub fn get(&self, key: K) -> Option<&Bytes> {
        self.values.get(&key)
    }

    pub fn take(&mut self, key: K) -> Option<Bytes> {
        self.values.remove(&key).inspect(|value| self.bytes -= value.len())
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_leave_by_size_and_by_age() {
        let mut recent = Recent::new(2 * (KEY_BYTES + 4), Duration::from_nanos(10));
        (0..3).for_each(|key| recent.insert(Time(key), key, "abcd".into()));
        assert_eq!([0, 1, 2].map(|key| recent.get(key).is_some()), [false, true, true]);
        recent.expire(Time(11));
        assert_eq!([1, 2, 2].map(|key| recent.take(key).is_some()), [false, true, false]);
        recent.expire(Time(12));
        assert_eq!(recent.bytes(), 0);
    }
}
