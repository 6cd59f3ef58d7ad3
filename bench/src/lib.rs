//! Tools that treat Esker as a black box: a cluster of real processes, load, and the check that nothing
//! acknowledged was lost, doubled or reordered.

pub mod chaos;
pub mod check;
pub mod cluster;
pub mod compare;
pub mod cpu;
pub mod elastic;
pub mod history;
pub mod idle;
pub mod limits;
pub mod load;
pub mod lose_bookie;
pub mod queue;
pub mod read;
pub mod record;
pub mod replay;
pub mod tier;
pub mod txn;
pub mod wait;
pub mod workload;
