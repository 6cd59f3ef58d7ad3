//! The bound on the age of the recovery point.

use esker_metadata_core::*;
use esker_types::*;

use crate::world::*;

#[test]
fn new_clusters_have_a_bound_and_upgraded_ones_have_none_until_it_is_set() {
    let bound = |state: &State| state.cluster().unwrap().recovery_point_ms;
    let apply = |state: &mut State, command: Command| {
        state.apply::<AllRules>(0, &[command]).results.remove(0).map(drop).map_err(|reject| reject.code)
    };
    let set = |max_age_ms| Command::from(SetRecoveryPoint { max_age_ms });
    let mut new = State::default();
    apply(&mut new, InitCluster { version: feature::RECOVERY_POINTS, ..init(1) }.into()).unwrap();
    assert_eq!(bound(&new), 300_000);

    let mut old = State::default();
    apply(&mut old, InitCluster { version: 8, ..init(1) }.into()).unwrap();
    assert_eq!(apply(&mut old, set(60_000)), Err(ErrorCode::NewerVersion));
    apply(&mut old, FinalizeVersion { version: feature::RECOVERY_POINTS }.into()).unwrap();
    assert_eq!(bound(&old), 0);
    for invalid in [1, 4_999, 3_600_001, u64::MAX] {
        assert_eq!(apply(&mut old, set(invalid)), Err(ErrorCode::InvalidConfig));
    }
    for valid in [5_000, 3_600_000, 0] {
        apply(&mut old, set(valid)).unwrap();
        assert_eq!(bound(&old), valid);
    }
}
