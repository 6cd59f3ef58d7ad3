//! Commands about users and rules.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Connect, Output};

/// Who it is, where the cluster wants to know. Without any of these: the administrator whose certificate lies beside that of the
/// authority, if there is one.
#[derive(Args, Clone)]
pub struct Identity {
    /// User to log in as, where the cluster wants a login
    #[arg(long, env = "ESKER_USER", requires = "password_file")]
    pub user: Option<String>,
    /// File that holds the user's password in one line
    #[arg(long, env = "ESKER_PASSWORD_FILE", value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// File that holds a token of an identity provider, in place of user and password
    #[arg(long, env = "ESKER_TOKEN_FILE", value_name = "FILE", conflicts_with = "user")]
    pub token_file: Option<PathBuf>,
    /// Certificate to show, PEM, in place of user and password
    #[arg(long, env = "ESKER_CERT", value_name = "FILE", requires = "key", conflicts_with_all = ["user", "token_file"])]
    pub cert: Option<PathBuf>,
    /// Its key, PEM
    #[arg(long, env = "ESKER_KEY", value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,
}

#[derive(Subcommand)]
pub enum User {
    /// Make a user, or change one. Example: esker user set ann --new-password-file ann.txt
    Set {
        name: String,
        /// The new password, in a file of one line; "-" reads it from stdin
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
        /// Whether the user may do everything
        #[arg(long, value_name = "BOOL")]
        admin: Option<bool>,
        /// Whether the user is kept out
        #[arg(long, value_name = "BOOL")]
        disabled: Option<bool>,
        /// Whose names the user works with: those that begin with TENANT and a dot. "" takes the user out
        #[arg(long)]
        tenant: Option<String>,
        /// What rules for Group:NAME mean too; several separated by commas, "" for none
        #[arg(long, value_name = "NAMES")]
        groups: Option<String>,
        /// End what the user has open; without, a new password holds from the next login on
        #[arg(long)]
        now: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// All users. Example: esker user list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a user and reject its password, tokens and certificates. Example: esker user delete ann
    Delete {
        name: String,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Subcommand)]
pub enum Quota {
    /// Bound what somebody uses up in a second, in each gateway. Example: esker quota set --for-user billing producer_byte_rate=10MB
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate or connection_creation_rate, and
        /// how much; without a value it is not bounded any more
        #[arg(value_name = "KEY=VALUE", required = true)]
        rates: Vec<String>,
        #[command(flatten)]
        whose: Whose,
        #[command(flatten)]
        connect: Connect,
    },
    /// All quotas. Example: esker quota list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

/// Whose quota it is. An empty name: all those who have none of their own.
#[derive(Args)]
pub struct Whose {
    #[arg(long, value_name = "USER")]
    pub for_user: Option<String>,
    /// What a client calls itself; with --for-user, of that user alone
    #[arg(long, value_name = "ID")]
    pub for_client: Option<String>,
    /// From where connections come
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["for_user", "for_client"])]
    pub for_address: Option<String>,
    /// All users of a tenant together
    #[arg(long, value_name = "TENANT", conflicts_with_all = ["for_user", "for_client", "for_address"])]
    pub for_tenant: Option<String>,
}

#[derive(Subcommand)]
pub enum Acl {
    /// Let somebody do something. Example: esker acl allow User:ann read,write 'topic:orders-*'
    Allow(Rule),
    /// Keep somebody from doing something, whatever else allows it. Example: esker acl deny User:ann delete 'topic:*'
    Deny(Rule),
    /// All rules, or those about somebody or something. Example: esker acl list --principal User:ann
    List {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete rules, and show them. Example: esker acl delete --principal User:ann --resource topic:orders
    Delete {
        #[command(flatten)]
        which: Which,
        /// All rules of the cluster
        #[arg(long, conflicts_with_all = ["principal", "resource"])]
        all: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Args)]
pub struct Rule {
    /// User:NAME, or User:* for everybody
    pub principal: String,
    /// all, read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write;
    /// several separated by commas
    #[arg(value_delimiter = ',', required = true)]
    pub operations: Vec<String>,
    /// topic:NAME, group:NAME, transaction:NAME or cluster; a name that ends in * means all that begin like this
    pub resource: String,
    /// Only from this address
    #[arg(long, default_value = "*", value_name = "ADDRESS")]
    pub host: String,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Args)]
pub struct Which {
    /// User:NAME, as the rule has it
    #[arg(long)]
    pub principal: Option<String>,
    /// As the rule has it: topic:NAME, topic:PREFIX*, group:NAME, transaction:NAME or cluster
    #[arg(long)]
    pub resource: Option<String>,
}
