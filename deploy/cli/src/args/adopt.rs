//! Options of `esker recover` for a cluster that has lost its metadata quorum but not its bookies.

use std::path::PathBuf;

use clap::Args;

#[derive(Args)]
pub struct Adopt {
    /// Rebuild the quorum from the data directory of a stopped metadata node. The newest backup in the bucket is used instead
    /// if it is newer. If the cluster has no bucket, pass `--from none`
    #[arg(long, value_name = "DIR", requires = "voters", conflicts_with_all = ["give_up_bookies", "read_only", "consistent", "backup"])]
    pub survivor: Option<PathBuf>,
    /// Also adopt the bookies at these addresses: those that were added or moved shortly before the quorum was lost
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', requires = "voters")]
    #[arg(conflicts_with_all = ["give_up_bookies", "read_only", "consistent"])]
    pub bookies: Vec<String>,
    /// Declare these bookies permanently lost, by name or id. They can rejoin only with empty disks
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "voters")]
    #[arg(conflicts_with_all = ["give_up_bookies", "read_only", "consistent"])]
    pub lost_bookies: Vec<String>,
}
