//! The zone of each node of a cluster of processes.

use super::Cluster;

/// Each bookie has the zone that is given for it. Metadata nodes and gateways take the distinct zones in turn.
#[derive(Clone, Debug, Default)]
pub struct Zones {
    bookies: Vec<String>,
}

impl Zones {
    pub fn new(bookies: &[impl AsRef<str>]) -> Self {
        Self { bookies: bookies.iter().map(|zone| zone.as_ref().to_owned()).collect() }
    }

    /// The distinct zones, sorted.
    pub fn names(&self) -> Vec<String> {
        let mut names = self.bookies.clone();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// For [`super::Spec::settings`].
    pub fn settings(&self, gateways: usize) -> Vec<String> {
        let bookies = (1..).zip(&self.bookies).map(|(n, zone)| format!("bookie-{n}.zone={zone:?}"));
        let gateways =
            (1..=gateways).zip(self.of_role("gateway")).map(|(n, zone)| format!("gateway-{n}.zone={zone:?}"));
        bookies.chain(gateways).collect()
    }

    /// The ids of the nodes in a zone, in the order in which they start.
    pub fn nodes(&self, cluster: &Cluster, zone: &str) -> Vec<String> {
        let placed =
            ["metadata", "bookie", "gateway"].map(|role| cluster.ids(role).into_iter().zip(self.of_role(role)));
        placed.into_iter().flatten().filter(|(_, of)| of == zone).map(|(id, _)| id).collect()
    }

    fn of_role(&self, role: &str) -> impl Iterator<Item = String> + use<> {
        let zones = if role == "bookie" { self.bookies.clone() } else { self.names() };
        zones.into_iter().cycle()
    }
}
