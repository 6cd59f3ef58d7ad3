//! `CALL_BILL`: the monthly cost of topics at their current sizes and rates. Any gateway serves it, with its own
//! prices.

use std::ops::Add;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetBill {
    /// Only topics after this one. Empty: from the first.
    #[prost(string, tag = "1")]
    pub after: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Bill {
    /// In the order of their names.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<BillRow>,
    /// Request another page.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Gateways that do not respond or run an older version: their traffic and requests are missing.
    #[prost(string, repeated, tag = "3")]
    pub silent: Vec<String>,
    /// None: the gateway has no prices configured.
    #[prost(message, optional, tag = "4")]
    pub prices: Option<Prices>,
    /// The period over which rates were measured: an hour, unless all gateways started later.
    #[prost(uint64, tag = "5")]
    pub measured_seconds: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BillRow {
    /// Empty for requests that belong to no single topic: shared objects, offset backups and listings.
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, required, tag = "2")]
    pub amounts: Amounts,
}

/// Current sizes, and the traffic of a month of 730 hours.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Amounts {
    /// All replicas on bookies.
    #[prost(uint64, tag = "1")]
    pub disk_bytes: u64,
    /// After compression.
    #[prost(uint64, tag = "2")]
    pub bucket_bytes: u64,
    /// Requests that write or list.
    #[prost(uint64, tag = "3")]
    pub bucket_writes: u64,
    #[prost(uint64, tag = "4")]
    pub bucket_reads: u64,
    #[prost(uint64, tag = "5")]
    pub cross_zone_bytes: u64,
}

/// In the units of clouds' price lists, whose gigabyte has 2^30 bytes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prices {
    #[prost(string, tag = "1")]
    pub currency: String,
    #[prost(double, tag = "2")]
    pub disk_gib_month: f64,
    #[prost(double, tag = "3")]
    pub bucket_gib_month: f64,
    #[prost(double, tag = "4")]
    pub thousand_writes: f64,
    #[prost(double, tag = "5")]
    pub thousand_reads: f64,
    #[prost(double, tag = "6")]
    pub cross_zone_gib: f64,
}

/// Money for a month.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Costs {
    pub disks: f64,
    pub bucket: f64,
    pub requests: f64,
    pub zones: f64,
}

impl Costs {
    pub fn total(&self) -> f64 {
        self.disks + self.bucket + self.requests + self.zones
    }
}

impl Prices {
    pub fn costs(&self, of: &Amounts) -> Costs {
        let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
        let (writes, reads) = (of.bucket_writes as f64, of.bucket_reads as f64);
        Costs {
            disks: gib(of.disk_bytes) * self.disk_gib_month,
            bucket: gib(of.bucket_bytes) * self.bucket_gib_month,
            requests: (writes * self.thousand_writes + reads * self.thousand_reads) / 1_000.0,
            zones: gib(of.cross_zone_bytes) * self.cross_zone_gib,
        }
    }
}

impl Bill {
    /// Of all rows.
    pub fn sum(&self) -> Amounts {
        self.rows.iter().fold(Amounts::default(), |sum, row| sum + row.amounts)
    }
}

impl Add for Amounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            disk_bytes: self.disk_bytes.saturating_add(other.disk_bytes),
            bucket_bytes: self.bucket_bytes.saturating_add(other.bucket_bytes),
            bucket_writes: self.bucket_writes.saturating_add(other.bucket_writes),
            bucket_reads: self.bucket_reads.saturating_add(other.bucket_reads),
            cross_zone_bytes: self.cross_zone_bytes.saturating_add(other.cross_zone_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_amount_goes_by_its_own_price() {
        let prices = Prices {
            currency: String::new(),
            disk_gib_month: 2.0,
            bucket_gib_month: 3.0,
            thousand_writes: 5.0,
            thousand_reads: 0.5,
            cross_zone_gib: 7.0,
        };
        let amounts = Amounts {
            disk_bytes: 1 << 29,
            bucket_bytes: 10 << 30,
            bucket_writes: 2_000,
            bucket_reads: 8_000,
            cross_zone_bytes: 100 << 30,
        };
        assert_eq!(prices.costs(&amounts), Costs { disks: 1.0, bucket: 30.0, requests: 14.0, zones: 700.0 });
        assert_eq!(prices.costs(&(amounts + amounts)).total(), 1_490.0);
    }
}
