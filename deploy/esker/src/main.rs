//! `esker`: every role of the broker and the commands that talk to one.

#[macro_use]
extern crate esker_runtime;

mod commands;
mod roles;

use std::process::ExitCode;

use anyhow::{Context, Result};
use esker_cli::args::{self, Cli, Command};
use esker_cli::commands::{self as cli, Work};
use esker_runtime::build::{self, Build};
use esker_runtime::{errors, memory};

use self::roles::{BookieFile, GatewayFile, MetadataFile};

fn main() -> ExitCode {
    build::set(Build { title: env!("ESKER_TITLE"), version: env!("CARGO_PKG_VERSION"), commit: env!("ESKER_COMMIT") });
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

/// What is to be done, once there are threads.
fn work(cli: Cli) -> Result<Work> {
    Ok(match cli.command {
        Command::Standalone(args) => Box::pin(roles::standalone(args)),
        Command::Metadata(args) => match args.admin {
            Some(command) => cli::metadata(command),
            None => Box::pin(roles::metadata(roles::configured(args.role, |file: &MetadataFile| &file.node)?)),
        },
        Command::Bookie(args) => match args.admin {
            Some(command) => cli::bookie(command),
            None => Box::pin(roles::bookie(roles::configured(args.role, |file: &BookieFile| &file.node)?)),
        },
        Command::Gateway(args) => match args.admin {
            Some(command) => cli::gateway(command),
            None => Box::pin(roles::gateway(roles::configured(args.role, |file: &GatewayFile| &file.node)?)),
        },
        Command::Node(command) => cli::node(command),
        Command::Console(args) => Box::pin(commands::console::run(args)),
        Command::Cluster(command) => cli::cluster(command),
        Command::Profile(command) => Box::pin(async { cli::profile::run(command) }),
        Command::Top(args) => cli::top(args),
        Command::Topic(command) => cli::topic(command),
        Command::Produce(args) => esker_cli_records::produce(args),
        Command::Consume(args) => esker_cli_records::consume(args),
        Command::Segment(command) => cli::segment(command),
        Command::Partition(command) => cli::partition(command),
        Command::Group(command) => cli::group(command),
        Command::Subscription(command) => cli::subscription(command),
        Command::User(command) => cli::user(command),
        Command::Acl(command) => cli::acl(command),
        Command::Quota(command) => cli::quota(command),
        Command::Mirror(command) => cli::mirror(command),
        Command::Bucket(command) => cli::bucket(command),
        Command::Object(command) => esker_cli_records::object(command),
        Command::Recover(args) => Box::pin(commands::recover::run(args)),
        Command::Tls(command) => Box::pin(async { cli::tls::run(command) }),
        Command::Config(command) => Box::pin(commands::config::run(command)),
        Command::Debug(command) => cli::debug(command),
        Command::Health { http, ready } => Box::pin(cli::health::run(http, ready)),
        Command::WaitForDns(options) => Box::pin(esker_cli::wait_for_dns::run(options)),
        Command::RollPods(options) => Box::pin(esker_cli::roll_pods::run(options)),
        Command::Completion { shell } => Box::pin(async move { cli::help::completion(shell) }),
        Command::Man { folder } => Box::pin(async move { cli::help::man(&folder) }),
    })
}
