//! `esker`: every role of the broker and the commands that talk to one.

// First: its macros are for all that follows.
#[macro_use]
mod print;

mod args;
mod build;
mod commands;
mod http;
mod logging;
mod roles;

use std::pin::Pin;
use std::process::ExitCode;

use anyhow::{Context, Result};

use args::{Cli, Command};
use esker_program::{certificate, config, errors, limits, memory, tls};
use roles::{BookieFile, GatewayFile, MetadataFile};

/// Also keeps allocation failures errors instead of aborts where lengths come from outside.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    rustls::crypto::ring::default_provider().install_default().ok();
    match args::parse().and_then(start) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("esker: {}", errors::told_once(&error));
            ExitCode::FAILURE
        }
    }
}

fn start(cli: Cli) -> Result<()> {
    // Before the slices: all other threads go first.
    memory::return_in_background().context("can't start a thread")?;
    let work = work(cli)?;
    esker_threads::shorten_slices();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("can't start worker threads")?;
    let done = runtime.block_on(work);
    // Blocking reads of stdin and the like may not hold up the end of the process.
    runtime.shutdown_background();
    done
}

type Work = Pin<Box<dyn Future<Output = Result<()>>>>;

/// What is to be done, once there are threads.
fn work(cli: Cli) -> Result<Work> {
    Ok(match cli.command {
        Command::Standalone(args) => Box::pin(roles::standalone(args)),
        Command::Metadata(args) => match args.admin {
            Some(command) => Box::pin(commands::voters::run(command)),
            None => Box::pin(roles::metadata(roles::configured(args.role, |file: &MetadataFile| &file.node)?)),
        },
        Command::Bookie(args) => match args.admin {
            Some(command) => Box::pin(commands::nodes::bookie(command)),
            None => Box::pin(roles::bookie(roles::configured(args.role, |file: &BookieFile| &file.node)?)),
        },
        Command::Gateway(args) => match args.admin {
            Some(command) => Box::pin(commands::nodes::gateway(command)),
            None => Box::pin(roles::gateway(roles::configured(args.role, |file: &GatewayFile| &file.node)?)),
        },
        Command::Node(command) => Box::pin(commands::nodes::forget(command)),
        Command::Console(args) => Box::pin(commands::console::run(args)),
        Command::Cluster(command) => Box::pin(commands::quorum::cluster(command)),
        Command::Profile(command) => Box::pin(async { commands::profile::run(command) }),
        Command::Top(args) => Box::pin(commands::top::run(args)),
        Command::Topic(command) => Box::pin(commands::topic::run(command)),
        Command::Produce(args) => Box::pin(commands::produce::run(args)),
        Command::Consume(args) => Box::pin(commands::consume::run(args)),
        Command::Segment(command) => Box::pin(commands::segment::run(command)),
        Command::Partition(command) => Box::pin(commands::partition::run(command)),
        Command::Group(command) => Box::pin(commands::group::run(command)),
        Command::Subscription(command) => Box::pin(commands::subscription::run(command)),
        Command::User(command) => Box::pin(commands::user::run(command)),
        Command::Acl(command) => Box::pin(commands::acl::run(command)),
        Command::Quota(command) => Box::pin(commands::quota::run(command)),
        Command::Mirror(command) => Box::pin(commands::mirror::run(command)),
        Command::Bucket(command) => Box::pin(commands::bucket::run(command)),
        Command::Object(command) => Box::pin(commands::object::run(command)),
        Command::Recover(args) => Box::pin(commands::recover::run(args)),
        Command::Tls(command) => Box::pin(async { commands::tls::run(command) }),
        Command::Config(command) => Box::pin(commands::config::run(command)),
        Command::Debug(command) => Box::pin(commands::debug::run(command)),
        Command::Health { http, ready } => Box::pin(commands::health::run(http, ready)),
        Command::WaitForDns(options) => Box::pin(commands::wait_for_dns::run(options)),
        Command::RollPods(options) => Box::pin(commands::roll_pods::run(options)),
        Command::Completion { shell } => Box::pin(async move { commands::help::completion(shell) }),
        Command::Man { folder } => Box::pin(async move { commands::help::man(&folder) }),
    })
}
