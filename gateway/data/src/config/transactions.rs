use esker_gateway_core::transactions;
use esker_types::units::Interval;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Limits of transactions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct TransactionsConfig {
    /// Largest `transaction.timeout.ms` that a producer may request, as Kafka's `transaction.max.timeout.ms`. Flink's exactly-once sink
    /// requests one hour. Set the same value on all gateways: each aborts transactions that block its partitions for longer.
    pub timeout_max: Interval,
}

impl Default for TransactionsConfig {
    fn default() -> Self {
        Self { timeout_max: Interval(transactions::Config::default().timeout_max) }
    }
}
