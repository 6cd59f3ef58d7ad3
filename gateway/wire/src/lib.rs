//! What travels between clients and gateways: record batches and the messages of the native protocol.
//!
//! [`batch`] is Kafka's record batch v2, the unit that producers make and every tier stores byte for byte.
//! [`native`] holds the control parts of the frames on Esker's own QUIC door, [`scram`] how passwords are proved. No IO, no clock, no async.

pub mod batch;
pub mod native;
pub mod scram;

/// A struct literal for a `#[non_exhaustive]` message. Other fields have their defaults.
#[macro_export]
macro_rules! message {
    ($type:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = $type::default();
        $(message.$field = $value;)*
        message
    }};
}
