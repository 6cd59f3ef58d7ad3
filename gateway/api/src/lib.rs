//! A gateway's listeners, and the authorized operations that they share.

pub mod admin;
pub mod listeners;
