//! `esker profile`: names for clusters.

use anyhow::Result;
use serde_json::json;

use super::table;
use crate::args::Profiles;
use crate::profile::{self, Profile};

pub fn run(command: Profiles) -> Result<()> {
    let folder = profile::folder()?;
    match command {
        Profiles::Set { name, cluster } => {
            let path = cluster.write(&folder, &name)?;
            eprintln!("wrote {}: commands take --cluster {name}, or ESKER_CLUSTER={name}", path.display());
        }
        Profiles::List { output } => {
            let mut rows = Vec::new();
            for name in profile::names(&folder)? {
                let Profile { server, metadata, ca, user, .. } = Profile::read(&folder, &name)?;
                if output.json {
                    let ca = ca.to_string_lossy();
                    println!(
                        "{}",
                        json!({ "name": name, "server": server, "metadata": metadata, "ca": ca, "user": user })
                    );
                }
                rows.push(vec![name, server.join(","), user.unwrap_or_else(|| "-".to_owned())]);
            }
            if !output.json {
                table::print(&["NAME", "GATEWAYS", "USER"], &rows);
            }
        }
        Profiles::Remove { name } => {
            profile::remove(&folder, &name)?;
            eprintln!("removed the name {name}");
        }
    }
    Ok(())
}
