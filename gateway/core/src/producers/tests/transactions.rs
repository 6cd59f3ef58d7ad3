//! Transactions in the producer table.

use super::*;

fn txn(producer: u64, epoch: i16, first: i32) -> Sequence {
    Sequence { transactional: true, ..of(producer, epoch, first, 1) }
}

/// Puts the marker of producer 7's transaction into the log.
fn end(table: &mut Table, epoch: i16, number: i32, commit: bool) {
    let offset = table.pending_end();
    table.pend_end(ProducerId(7), Ending { epoch, number, commit, offset }, 1);
}

fn aborted(table: &Table, from: i64, to: i64) -> Vec<(i64, i64)> {
    let found = table.transactions().aborted_in(from, to).expect("all are known");
    found.iter().map(|aborted| (aborted.first, aborted.marker)).collect()
}

#[test]
fn a_transaction_is_open_from_its_first_record_to_its_marker() {
    let mut table = Table::default();
    append(&mut table, txn(7, 0, 0), 1).unwrap();
    append(&mut table, txn(7, 0, 1), 1).unwrap();
    assert_eq!(table.standing(ProducerId(7)).unwrap().open, Some(0), "pending counts for the owner");
    assert_eq!(table.transactions().undecided_from(), None, "and not for readers (R24)");
    table.commit_up_to(1);
    assert_eq!(table.transactions().undecided_from(), Some(0));
    end(&mut table, 0, 1, false);
    assert_eq!(table.transactions().undecided_from(), Some(0), "its marker is pending");
    table.commit_up_to(3);
    assert_eq!((table.transactions().undecided_from(), aborted(&table, 0, 3)), (None, vec![(0, 2)]));
    let standing = table.standing(ProducerId(7)).unwrap();
    assert!(standing.has_ended(0, 1) && !standing.has_ended(0, 2));
    assert_eq!(append(&mut table, txn(7, 0, 2), 1), Ok(Admission::Append), "the epoch goes on, and so do its numbers");
    assert_eq!(refused(&table, of(7, 0, 3, 1)), ErrorCode::InvalidTransactionState, "not without the transaction");
    assert_eq!(table.admit(Some(&txn(7, 1, 0))), Ok(Admission::AfterEnd), "its end comes first");
}

#[test]
fn a_marker_that_raises_the_epoch_begins_all_anew() {
    let mut table = Table::default();
    append(&mut table, txn(7, 3, 0), 1).unwrap();
    end(&mut table, 4, 0, true);
    assert_eq!(refused(&table, txn(7, 3, 1)), ErrorCode::ProducerFenced);
    assert_eq!(append(&mut table, txn(7, 4, 0), 1), Ok(Admission::Append));
    table.commit_up_to(3);
    let standing = table.standing(ProducerId(7)).unwrap();
    assert!(standing.has_ended(3, 10) && !standing.has_ended(4, 1));
    assert_eq!((standing.open, aborted(&table, 0, 3)), (Some(2), vec![]));
}

#[test]
fn snapshots_carry_transactions_and_replays_find_them() {
    let mut table = Table::default();
    append(&mut table, txn(7, 0, 0), 1).unwrap();
    end(&mut table, 1, 1, false);
    append(&mut table, txn(8, 0, 0), 1).unwrap();
    table.commit_up_to(2);
    let limits = TableLimits::default();
    let before = restore(&table.snapshot_at(2), limits).unwrap();
    assert_eq!(before, table, "producer 7 has an epoch and no batches");
    let after = restore(&table.snapshot_at(3), limits).unwrap();
    assert_eq!((after.transactions().undecided_from(), aborted(&after, 0, 3)), (Some(2), vec![(0, 1)]));
    assert_eq!(&transactions_of(table.snapshot_at(3)[0].clone()).unwrap(), after.transactions());

    // The same from the log.
    let mut replayed = Table::default();
    let mut batch = esker_wire::batch::BatchBuilder::new(esker_wire::batch::Compression::None, 64);
    batch.push(1, None, Some(b"x"), &[]);
    let stamp = esker_wire::batch::ProducerStamp { id: 7, epoch: 0, base_sequence: 0 };
    let mut batch = batch.build(Some(stamp));
    batch.set_transactional();
    replayed.replay(&batch);
    let mut marker = esker_wire::batch::Marker { commit: false, number: 1 }.batch(1, 7, 1);
    marker.assign(1, 0);
    replayed.replay(&marker);
    assert_eq!(replayed, before);
}

#[test]
fn producers_in_transactions_are_not_forgotten() {
    let mut table = Table::new(TableLimits { producers_max: 1, idle_ms: 1_000 });
    append(&mut table, txn(7, 0, 0), 1).unwrap();
    table.commit_up_to(1);
    table.pend(None, 1, 1, 60_000);
    table.commit_up_to(2);
    assert_eq!(refused(&table, of(8, 0, 0, 1)), ErrorCode::TooManyProducers);
    end(&mut table, 0, 1, true);
    table.pend(None, 3, 1, 120_000);
    table.commit_up_to(4);
    assert_eq!(append(&mut table, of(8, 0, 0, 1), 120_000), Ok(Admission::Append));
}

#[test]
fn what_was_open_at_a_loss_is_closed_without_a_word() {
    let mut table = Table::default();
    append(&mut table, txn(7, 0, 0), 1).unwrap();
    table.commit_up_to(1);
    table.close_transactions();
    assert_eq!((table.transactions().undecided_from(), table.standing(ProducerId(7)).unwrap().open), (None, None));
    assert_eq!(refused(&table, txn(7, 0, 1)), ErrorCode::ProducerFenced, "the transaction cannot be continued");
    assert_eq!(append(&mut table, txn(7, 1, 0), 1), Ok(Admission::Append));
}
