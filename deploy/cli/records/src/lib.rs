//! The commands that handle each record. Unlike the rest of the CLI, they are optimised in every release build. Their futures are
//! boxed here, so that they are also compiled here.

#[macro_use]
extern crate esker_runtime;

mod consume;
mod input;
mod lines;
mod object;
mod produce;

use anyhow::Result;
use esker_cli::args::{Consume, Object, Produce};
use futures_util::future::LocalBoxFuture;

pub fn produce(args: Produce) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(produce::run(args))
}

pub fn consume(args: Consume) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(consume::run(args))
}

pub fn object(args: Object) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(object::run(args))
}
