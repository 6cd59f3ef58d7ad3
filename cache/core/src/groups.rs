//! Names of copies of the offsets that consumer groups have committed.
//!
//! ```text
//! groups/{partition}/{incarnation, 3 digits}-{epoch, 10 digits}-{end, 20 digits}
//! ```
//! `partition` is one of the internal topic that holds the groups; its owner under `epoch` wrote the copy when its log ended at
//! `end`. In the order of names the last is the newest.

use std::fmt;
use std::str::FromStr;

use esker_types::{Epoch, Offset, PartitionId};

use crate::error::FormatError;

/// Folder of all copies.
pub const GROUPS: &str = "groups";
/// No copy is larger, bytes.
pub const COPY_MAX: u64 = 256 << 20;

/// In the order of age: the largest is the newest of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CopyName {
    pub partition: PartitionId,
    pub incarnation: u8,
    pub epoch: Epoch,
    pub end: Offset,
}

impl CopyName {
    /// Where the copies of one partition are.
    pub fn folder(partition: PartitionId) -> String {
        format!("{GROUPS}/{partition}")
    }
}

impl fmt::Display for CopyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, incarnation, epoch, end } = self;
        write!(f, "{GROUPS}/{partition}/{incarnation:03}-{:010}-{end:020}", epoch.0)
    }
}

impl FromStr for CopyName {
    type Err = FormatError;

    fn from_str(text: &str) -> Result<Self, FormatError> {
        let parse = || {
            let (partition, rest) = text.strip_prefix(GROUPS)?.strip_prefix('/')?.split_once('/')?;
            let mut numbers = rest.split('-');
            Some(Self {
                partition: PartitionId(partition.parse().ok()?),
                incarnation: numbers.next()?.parse().ok()?,
                epoch: Epoch(numbers.next()?.parse().ok()?),
                end: numbers.next()?.parse().ok()?,
            })
        };
        let named = parse().filter(|name| name.to_string() == text);
        named.map_or_else(
            || FormatError::damaged("name of a copy of offsets", "it is not a name that Esker generates"),
            Ok,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_sort_by_age() {
        let name =
            |incarnation, epoch, end| CopyName { partition: PartitionId(7), incarnation, epoch: Epoch(epoch), end };
        let text = name(1, 20, 1 << 40).to_string();
        assert_eq!(text, "groups/7/001-0000000020-00000001099511627776");
        assert_eq!(text.parse(), Ok(name(1, 20, 1 << 40)));
        for bad in ["", "groups/7", "groups/7/1-20-5", "groups/7/001-0000000020", "metadata/7/001-0000000020-5"] {
            assert!(bad.parse::<CopyName>().is_err(), "{bad}");
        }
        let ages = [name(0, 9, 99), name(0, 10, 3), name(0, 10, 12), name(1, 0, 0)];
        assert!(ages.is_sorted() && ages.map(|name| name.to_string()).is_sorted());
    }
}
