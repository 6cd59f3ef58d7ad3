//! Offsets that a group committed in another cluster, for topics that are mirrored from there (M7).

use esker_types::{AllRules, ErrorCode, Offset, Rule, Rules};

use super::api::{Commit, CommitOffset, Response};
use super::group::Group;
use super::out::Cx;
use super::record::OffsetValue;

/// An unchanged offset is written again after this time, so that it does not expire while the source has it. Milliseconds.
const REFRESH_MS: i64 = 600_000;

/// The offset to store. Above `mirrored_end`, a promoted topic has other records than its source.
pub fn clamp_mirrored<R: Rules>(offset: Offset, mirrored_end: Offset) -> Offset {
    if R::holds(Rule::MirroredOffsetsClamped) { offset.min(mirrored_end) } else { offset }
}

/// Whether a mirrored offset may be stored. `held_is_mirrored`: of the offset that the group has, if any.
pub fn may_mirror<R: Rules>(held_is_mirrored: Option<bool>) -> bool {
    held_is_mirrored != Some(false) || !R::holds(Rule::LocalCommitsStay)
}

impl Group {
    /// `Precondition` for a partition in which the group has committed an offset of its own.
    ///
    /// A lower offset can be a rewind at the source or a delayed request, so only `expected` can order two copies. The mirror got
    /// it before it read the source. If it is still the group's version, every stored offset was read earlier.
    pub fn mirror_offsets(&mut self, cx: &mut Cx<'_>, commit: &Commit, expected: Option<u64>) -> Response {
        let allowed = if self.is_empty() { self.check_commit(cx, commit) } else { Err(ErrorCode::GroupNotEmpty) };
        if let Err(code) = allowed {
            return Response::Commit(vec![Err(code); commit.offsets.len()]);
        }
        // The time only keeps the versions of two coordinators apart.
        let version = *self.mirror_version.get_or_insert((cx.wall.cast_unsigned() << 20) + 1);
        if expected.is_some_and(|expected| expected != version) && !self.offsets.is_empty() {
            return Response::Mirrored(version, None);
        }
        let outcomes: Vec<_> = commit.offsets.iter().map(|at| self.mirror_offset(cx, at)).collect();
        // An unchanged offset counts too: the source may have had another one meanwhile.
        let version = version.wrapping_add(u64::from(outcomes.iter().any(Result::is_ok)));
        self.mirror_version = Some(version);
        Response::Mirrored(version, Some(outcomes))
    }

    fn mirror_offset(&mut self, cx: &mut Cx<'_>, at: &CommitOffset) -> Result<(), ErrorCode> {
        let value = OffsetValue { mirrored: true, ..OffsetValue::of(cx, at, None)? };
        // An offset of a deleted topic with the same name does not count.
        let held = self.offsets.get(&at.topic, at.partition).filter(|held| held.partition_id == value.partition_id);
        if !may_mirror::<AllRules>(held.map(|held| held.mirrored)) {
            return Err(ErrorCode::Precondition);
        }
        let is_current = held.is_some_and(|held| {
            let is_fresh = value.committed_ms.saturating_sub(held.committed_ms) < REFRESH_MS;
            is_fresh && held.offset == value.offset && held.metadata == value.metadata
        });
        if !is_current {
            self.offsets.store(cx.out, &self.name, &at.topic, at.partition, value);
        }
        Ok(())
    }
}
