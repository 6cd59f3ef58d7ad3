//! A map by key hash. It cannot be iterated, so its layout never affects a decision.

use std::collections::BTreeMap;
use std::hint::black_box;

/// Keys in one set: a cache line.
const WAYS: usize = 8;
/// Marks an unused slot. This key itself is kept in the tree.
const UNUSED: u64 = 0;
/// Up to this many keys need no table.
const SMALL: usize = 64;

/// A set-associative table. Keys whose set is full go to a tree, so keys that were chosen to collide cost O(log n).
#[derive(Debug)]
pub struct KeyMap<V> {
    /// The length is 0 or a power of two.
    sets: Vec<[u64; WAYS]>,
    /// One for each slot of `sets`.
    values: Vec<Option<V>>,
    tree: BTreeMap<u64, V>,
    len: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self { sets: Vec::new(), values: Vec::new(), tree: BTreeMap::new(), len: 0 }
    }
}

impl<V> KeyMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: u64) -> Option<&V> {
        match self.slot(key, key) {
            Some(slot) => self.values[slot].as_ref(),
            None => self.tree.get(&key),
        }
    }

    pub fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        match self.slot(key, key) {
            Some(slot) => self.values[slot].as_mut(),
            None => self.tree.get_mut(&key),
        }
    }

    pub fn get_or_insert_with(&mut self, key: u64, value: impl FnOnce() -> V) -> &mut V {
        if self.len >= SMALL && self.len * 4 >= self.values.len() * 3 {
            self.resize();
        }
        let slot = match self.slot(key, key) {
            Some(slot) => Some(slot),
            None if self.tree.contains_key(&key) => None,
            None => {
                self.len += 1;
                self.slot(key, UNUSED)
            }
        };
        let Some(slot) = slot else { return self.tree.entry(key).or_insert_with(value) };
        self.sets[slot / WAYS][slot % WAYS] = key;
        self.values[slot].get_or_insert_with(value)
    }

    pub fn remove(&mut self, key: u64) -> Option<V> {
        let value = match self.slot(key, key) {
            Some(slot) => {
                self.sets[slot / WAYS][slot % WAYS] = UNUSED;
                self.values[slot].take()
            }
            None => self.tree.remove(&key),
        }?;
        self.len -= 1;
        if self.len * 16 < self.values.len() {
            self.resize();
        }
        Some(value)
    }

    /// Loads the memory of these keys into the CPU's cache. The misses overlap here; in the lookups they would add up.
    pub fn prefetch(&self, keys: impl Iterator<Item = u64> + Clone) {
        let Some(mask) = self.sets.len().checked_sub(1) else { return };
        black_box(keys.clone().fold(0, |all, key| all ^ self.sets[key as usize & mask][0]));
        let slots = keys.filter_map(|key| self.slot(key, key).or_else(|| self.slot(key, UNUSED)));
        black_box(slots.map(|slot| usize::from(self.values[slot].is_some())).sum::<usize>());
    }

    /// The slot that holds `content` in the set of `key`.
    fn slot(&self, key: u64, content: u64) -> Option<usize> {
        let set = key as usize & self.sets.len().checked_sub(1).filter(|_| key != UNUSED)?;
        Some(set * WAYS + self.sets[set].iter().position(|other| *other == content)?)
    }

    #[cold]
    fn resize(&mut self) {
        let slots = if self.len < SMALL { 0 } else { (self.len * 2).next_power_of_two() };
        let sets = std::mem::replace(&mut self.sets, vec![[UNUSED; WAYS]; slots / WAYS]);
        let values = std::mem::replace(&mut self.values, std::iter::repeat_with(|| None).take(slots).collect());
        let in_table = sets.into_iter().flatten().zip(values).filter_map(|(key, value)| Some((key, value?)));
        for (key, value) in in_table.chain(std::mem::take(&mut self.tree)) {
            match self.slot(key, UNUSED) {
                Some(slot) => (self.sets[slot / WAYS][slot % WAYS], self.values[slot]) = (key, Some(value)),
                None => drop(self.tree.insert(key, value)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_agrees_with_a_tree_while_it_grows_and_shrinks() {
        // The second factor puts all keys into one set.
        for factor in [0x9e37_79b9_7f4a_7c15_u64, 1 << 32] {
            let (mut map, mut model) = (KeyMap::default(), BTreeMap::new());
            let key = |number: u64| (number % 1_000).wrapping_mul(factor);
            for step in 0..6_000 {
                *map.get_or_insert_with(key(step), || step) += 1;
                *model.entry(key(step)).or_insert(step) += 1;
                if step % 3 == 0 {
                    assert_eq!(map.remove(key(step * 7)), model.remove(&key(step * 7)));
                }
                assert_eq!(map.get(key(step * 13)), model.get(&key(step * 13)));
                assert_eq!(map.get_mut(key(step * 11)), model.get_mut(&key(step * 11)));
                assert_eq!(map.len(), model.len());
            }
            assert!(map.values.len() >= model.len());
            model.into_iter().for_each(|(key, value)| assert_eq!(map.remove(key), Some(value)));
            assert_eq!((map.len(), map.values.len(), map.tree.len()), (0, 0, 0));
        }
    }
}
