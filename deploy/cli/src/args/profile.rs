//! `--cluster NAME`: a profile gives the options of a command other defaults.

use anyhow::Result;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory, FromArgMatches, Subcommand};

use super::{Cli, Output};
use crate::profile::{self, Profile};

#[derive(Subcommand)]
pub enum Profiles {
    /// Save connection options for --cluster and ESKER_CLUSTER. Example: esker profile set prod --server 10.0.0.1:4433
    /// --ca tls/ca.pem
    Set {
        /// Profile name
        name: String,
        #[command(flatten)]
        cluster: Box<Profile>,
    },
    /// List profiles. Example: esker profile list
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Delete a profile. Example: esker profile remove prod
    Remove {
        /// Profile name
        name: String,
    },
}

/// The command line of this process, which ends here if its usage is wrong.
pub fn parse() -> Result<Cli> {
    let mut matches = Cli::command().get_matches();
    if let Ok(Some(name)) = innermost(&matches).try_get_one::<String>("profile")
        && !name.is_empty()
    {
        let profile = Profile::read(&profile::folder()?, name)?;
        matches = with_defaults(Cli::command(), &matches, &profile).get_matches();
    }
    Ok(Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

fn innermost(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, inner)| innermost(inner))
}

/// Variables and the usual defaults go: they may be those of another cluster.
fn with_defaults(command: Command, matches: &ArgMatches, profile: &Profile) -> Command {
    if let Some((name, inner)) = matches.subcommand() {
        return command.mut_subcommand(name, |command| with_defaults(command, inner, profile));
    }
    let is_typed = |option| matches.value_source(option) == Some(ValueSource::CommandLine);
    let options = profile.options(!["user", "token_file", "cert"].into_iter().any(is_typed));
    command.mut_args(|arg| match options.iter().find(|(id, _)| arg.get_id() == id) {
        // clap wants them for as long as the process lives.
        Some((_, values)) => arg.env(None).default_values(values.iter().map(|value| &*value.clone().leak())),
        None => arg,
    })
}
