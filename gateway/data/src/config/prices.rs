use esker_wire::native::Prices;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Prices for `esker cluster bill`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct PricesConfig {
    /// Currency label, such as `USD`.
    pub currency: String,
    /// Price of 1 GiB of bookie disk for a month.
    pub disk_gib_month: f64,
    /// Price of 1 GiB in the bucket for a month.
    pub bucket_gib_month: f64,
    /// Price of 1,000 write or list requests to the bucket.
    pub thousand_writes: f64,
    /// Price of 1,000 read requests to the bucket.
    pub thousand_reads: f64,
    /// Price of 1 GiB of traffic between zones, both directions' charges together.
    pub cross_zone_gib: f64,
}

/// Far above any price in any currency, and sums stay finite.
const PRICE_MAX: f64 = 1e12;

impl PricesConfig {
    fn by_key(&self) -> [(&'static str, f64); 5] {
        [
            ("disk-gib-month", self.disk_gib_month),
            ("bucket-gib-month", self.bucket_gib_month),
            ("thousand-writes", self.thousand_writes),
            ("thousand-reads", self.thousand_reads),
            ("cross-zone-gib", self.cross_zone_gib),
        ]
    }

    pub fn validate(&self) -> Result<(), String> {
        match self.by_key().into_iter().find(|(_, price)| !(0.0..=PRICE_MAX).contains(price)) {
            Some((key, price)) => Err(format!("prices.{key} must be between 0 and {PRICE_MAX}, it is {price}")),
            None => Ok(()),
        }
    }

    /// None: there are none.
    pub fn given(&self) -> Option<Prices> {
        let Self { currency, disk_gib_month, bucket_gib_month, thousand_writes, thousand_reads, cross_zone_gib } =
            self.clone();
        let prices =
            Prices { currency, disk_gib_month, bucket_gib_month, thousand_writes, thousand_reads, cross_zone_gib };
        self.by_key().iter().any(|(_, price)| *price > 0.0).then_some(prices)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_money_is_guessed_and_none_is_negative() {
        assert_eq!(PricesConfig::default().given(), None);
        for thousand_reads in [-0.1, f64::NAN, f64::INFINITY] {
            let refused = PricesConfig { thousand_reads, ..PricesConfig::default() }.validate();
            assert!(refused.is_err_and(|why| why.starts_with("prices.thousand-reads ")));
        }
    }
}
