//! Commands about users and rules.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Connect, Output};

/// Credentials. Without any, the CLI uses the admin certificate next to the CA certificate, if there is one.
#[derive(Args, Clone)]
pub struct Identity {
    /// User name for SCRAM authentication
    #[arg(long, env = "ESKER_USER", requires = "password_file")]
    pub user: Option<String>,
    /// File that contains the password, on one line
    #[arg(long, env = "ESKER_PASSWORD_FILE", value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// File that contains an OAuth access token
    #[arg(long, env = "ESKER_TOKEN_FILE", value_name = "FILE", conflicts_with = "user")]
    pub token_file: Option<PathBuf>,
    /// Client certificate for mutual TLS (PEM)
    #[arg(long, env = "ESKER_CERT", value_name = "FILE", requires = "key", conflicts_with_all = ["user", "token_file"])]
    pub cert: Option<PathBuf>,
    /// Private key of --cert (PEM)
    #[arg(long, env = "ESKER_KEY", value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,
}

#[derive(Subcommand)]
pub enum User {
    /// Create or change a user. Example: esker user set ann --new-password-file ann.txt
    Set {
        /// User name
        name: String,
        /// File that contains the new password, on one line; - is standard input
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
        /// Make the user a superuser; with a tenant, an admin of that tenant
        #[arg(long, value_name = "BOOL")]
        admin: Option<bool>,
        /// Disable the user: close its connections and reject authentication
        #[arg(long, value_name = "BOOL")]
        disabled: Option<bool>,
        /// Assign the user to a tenant, which owns the names that start with TENANT and a dot; "" removes it
        #[arg(long)]
        tenant: Option<String>,
        /// Set the user groups for Group:NAME ACLs, comma-separated; "" for none
        #[arg(long, value_name = "NAMES")]
        groups: Option<String>,
        /// Close the user's connections. By default, a new password applies from the next authentication
        #[arg(long)]
        now: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// List users. Example: esker user list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a user and reject its password, tokens and certificates. Example: esker user delete ann
    Delete {
        /// User name
        name: String,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Subcommand)]
pub enum Quota {
    /// Set a quota, which applies per gateway. Example: esker quota set --for-user billing producer_byte_rate=10MB
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate or
        /// connection_creation_rate, with its limit; an empty value removes the quota
        #[arg(value_name = "KEY=VALUE", required = true)]
        rates: Vec<String>,
        #[command(flatten)]
        whose: Whose,
        #[command(flatten)]
        connect: Connect,
    },
    /// List quotas. Example: esker quota list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

/// The entity that a quota applies to. An empty name sets the default.
#[derive(Args)]
pub struct Whose {
    /// Apply to this user; "" sets the default for all users
    #[arg(long, value_name = "USER")]
    pub for_user: Option<String>,
    /// Apply to this client id; with --for-user, only for that user
    #[arg(long, value_name = "ID")]
    pub for_client: Option<String>,
    /// Apply to connections from this IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["for_user", "for_client"])]
    pub for_address: Option<String>,
    /// Apply to all users of this tenant together
    #[arg(long, value_name = "TENANT", conflicts_with_all = ["for_user", "for_client", "for_address"])]
    pub for_tenant: Option<String>,
}

#[derive(Subcommand)]
pub enum Acl {
    /// Add an allow ACL. Example: esker acl allow User:ann read,write 'topic:orders-*'
    Allow(Rule),
    /// Add a deny ACL, which overrides allow ACLs. Example: esker acl deny User:ann delete 'topic:*'
    Deny(Rule),
    /// List ACLs. Example: esker acl list --principal User:ann
    List {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete the matching ACLs and list them. Example: esker acl delete --principal User:ann --resource topic:orders
    Delete {
        #[command(flatten)]
        which: Which,
        /// Delete all ACLs of the cluster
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
    /// User:NAME, Group:NAME, Tenant:NAME, or User:* for all users
    pub principal: String,
    /// Comma-separated: all, read, write, create, delete, alter, describe, describe-configs, alter-configs,
    /// cluster-action, idempotent-write
    #[arg(value_delimiter = ',', required = true)]
    pub operations: Vec<String>,
    /// topic:NAME, group:NAME, transaction:NAME or cluster; a trailing * makes the name a prefix
    pub resource: String,
    /// Apply only to clients at this IP address
    #[arg(long, default_value = "*", value_name = "ADDRESS")]
    pub host: String,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Args)]
pub struct Which {
    /// Match this principal exactly, for example User:ann
    #[arg(long)]
    pub principal: Option<String>,
    /// Match this resource exactly: topic:NAME, topic:PREFIX*, group:NAME, transaction:NAME or cluster
    #[arg(long)]
    pub resource: Option<String>,
}
