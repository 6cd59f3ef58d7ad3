//! The partitions of a topic whose source has diverged. The evidence expires with the records, so the target keeps the list.
//!
//! It follows the cluster id in the topic's mirror source: `ID (diverged partitions: 0,7)`. A release that does not know the list
//! sees another cluster, and stops the whole topic. `adopt` sets the source again, which removes the list.

use std::collections::BTreeSet;

const LIST_START: &str = " (diverged partitions: ";
/// Bytes that the target stores of a cluster id.
const STORED_MAX: usize = 255;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Diverged {
    Listed(BTreeSet<u32>),
    /// Too many to list, so any partition may have diverged.
    Many,
}

impl Diverged {
    /// Removes the list from a stored cluster id.
    pub fn take_from(stored: &mut String) -> Self {
        let Some((id, list)) = stored.strip_suffix(')').and_then(|rest| rest.rsplit_once(LIST_START)) else {
            return Self::Listed(BTreeSet::new());
        };
        let listed: Option<BTreeSet<u32>> = list.split(',').map(|index| index.parse().ok()).collect();
        stored.truncate(id.len());
        listed.map_or(Self::Many, Self::Listed)
    }

    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Listed(listed) if listed.is_empty())
    }

    pub fn lists(&self, index: u32) -> bool {
        matches!(self, Self::Listed(listed) if listed.contains(&index))
    }

    pub fn may_include(&self, index: u32) -> bool {
        *self == Self::Many || self.lists(index)
    }
}

pub fn stored(cluster_id: &str, listed: &BTreeSet<u32>) -> String {
    let list = listed.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    match format!("{cluster_id}{LIST_START}{list})") {
        _ if listed.is_empty() => cluster_id.to_owned(),
        text if text.len() > STORED_MAX => format!("{cluster_id}{LIST_START}many)"),
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_follows_the_cluster_id_and_always_fits() {
        for count in [0, 1, 50, 300] {
            let listed: BTreeSet<u32> = (0..count).collect();
            let mut text = stored("Mk3OEYBSD34fcwNTJENDM2", &listed);
            assert!(text.len() <= STORED_MAX);
            let expected = if count == 300 { Diverged::Many } else { Diverged::Listed(listed) };
            assert_eq!((Diverged::take_from(&mut text), text.as_str()), (expected, "Mk3OEYBSD34fcwNTJENDM2"));
        }
        assert_eq!(stored("id", &[0, 7].into()), "id (diverged partitions: 0,7)");
    }
}
