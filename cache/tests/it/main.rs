//! The caches and the reader against an S3 server in this process.

mod pools;
mod read_ahead;
mod reader;
mod support;
