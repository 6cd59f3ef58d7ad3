//! Tests with real processes of the real program, as a user would run it.

mod bad_input;
mod bucket;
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
mod saved_files;
mod standalone;
mod stored;
mod support;
mod top;
mod upkeep;
mod wait_for_dns;
mod zones;
