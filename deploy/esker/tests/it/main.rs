//! Tests with real processes of the real program, as a user would run it.

mod bad_input;
mod bucket;
mod certificates;
mod cluster;
mod commands;
mod conditions;
mod config;
mod console;
mod debug;
mod expiry;
mod nodes;
mod object;
mod objects;
mod recover;
mod recovery_point;
mod saved_files;
mod shutdown;
mod standalone;
mod stored;
mod support;
mod top;
mod undo;
mod upkeep;
mod verify;
mod wait_for_dns;
mod zones;
