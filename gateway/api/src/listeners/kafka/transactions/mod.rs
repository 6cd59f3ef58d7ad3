//! Transactions: between Kafka's encodings and the coordinators' plain requests. Whatever a coordinator decides is decided there.

pub mod producer;
pub mod tools;

use esker_gateway_core::transactions::Identity;
use esker_types::ProducerId;

pub use self::producer::init;

/// None: the client has none.
fn identity(producer_id: i64, epoch: i16) -> Option<Identity> {
    let producer = ProducerId(u64::try_from(producer_id).ok()?);
    (epoch >= 0).then_some(Identity { producer, epoch })
}
