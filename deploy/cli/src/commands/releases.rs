//! The release and commit that each node runs, and the memory of gateways, for `esker cluster status`.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_client::native::ClusterStatus;
use esker_client::{Admin, ErrorCode};
use esker_types::about::AskAbout;
use futures_util::stream::{self, StreamExt};
use serde_json::{Value, json};

use super::memory::Memory;

/// For all nodes together: the status must also arrive during an outage.
const TIMEOUT: Duration = Duration::from_secs(2);
const PARALLEL: usize = 16;

#[derive(Debug, PartialEq, Eq)]
struct Release {
    version: String,
    commit: Option<String>,
}

/// By role and name. A node is missing if it does not respond, or if the user lacks DescribeConfigs on the cluster.
pub struct Releases {
    found: BTreeMap<(String, String), Release>,
    /// By gateway.
    pub memory: BTreeMap<String, Memory>,
}

impl Releases {
    pub async fn of(admin: &Admin, status: &ClusterStatus) -> Self {
        let gateways = status.gateways.iter().filter(|node| node.live).map(|node| ("gateway", &node.name));
        let bookies = status
            .bookies
            .iter()
            .filter(|node| !matches!(&*node.state, "gone" | "lost"))
            .map(|node| ("bookie", &node.name));
        let metadata = status.metadata.iter().filter(|node| node.live).map(|node| ("metadata", &node.name));
        let requests = gateways.chain(bookies).chain(metadata).map(async |(role, name)| {
            (
                (role.to_owned(), name.clone()),
                admin.about_node(Some(role), name, AskAbout { metrics: role == "gateway", events: false }).await,
            )
        });
        let responses = stream::iter(requests).buffer_unordered(PARALLEL).take_until(tokio::time::sleep(TIMEOUT));
        let (mut responses, mut found, mut memory) = (std::pin::pin!(responses), BTreeMap::new(), BTreeMap::new());
        while let Some((node, response)) = responses.next().await {
            match response {
                Ok(about) => {
                    memory.extend(Memory::of(&about).filter(|_| node.0 == "gateway").map(|of| (node.1.clone(), of)));
                    found.insert(node, parse(&about.build));
                }
                Err(error) if error.code() == Some(ErrorCode::NotAuthorized) => break,
                Err(_) => {}
            }
        }
        Self { found, memory }
    }

    /// `0.2.0 (74bac6882)`
    pub fn cell(&self, role: &str, name: &str) -> String {
        match self.get(role, name) {
            Some(Release { version, commit: Some(commit) }) => format!("{version} ({commit})"),
            Some(Release { version, commit: None }) => version.clone(),
            None => "-".to_owned(),
        }
    }

    /// Adds `release` and `commit` to each node of the status document, and `memory` to each gateway.
    pub fn add_to(&self, status: &mut Value) {
        for (role, key) in [("metadata", "metadata"), ("bookie", "bookies"), ("gateway", "gateways")] {
            for node in status[key].as_array_mut().into_iter().flatten() {
                let release = node["name"].as_str().and_then(|name| self.get(role, name));
                node["release"] = json!(release.map(|release| &release.version));
                node["commit"] = json!(release.and_then(|release| release.commit.as_ref()));
                if role == "gateway" {
                    node["memory"] = json!(node["name"].as_str().and_then(|name| self.memory.get(name)));
                }
            }
        }
    }

    fn get(&self, role: &str, name: &str) -> Option<&Release> {
        self.found.get(&(role.to_owned(), name.to_owned()))
    }
}

fn parse(title: &str) -> Release {
    let mut words = title.split([' ', '(', ')', ',']).filter(|word| !word.is_empty()).map(str::to_owned);
    Release { version: words.next().unwrap_or_default(), commit: words.next() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_may_lack_the_commit() {
        let release = parse("0.2.0 (74bac6882 2026-12-24, x86_64-unknown-linux-gnu)");
        assert_eq!(release, Release { version: "0.2.0".to_owned(), commit: Some("74bac6882".to_owned()) });
        assert_eq!(parse("0.1.0"), Release { version: "0.1.0".to_owned(), commit: None });
    }
}
