use clap::{Args, ValueEnum};
use esker_types::Severity;

use super::{Connect, Output, Quorum};

#[derive(Args)]
pub struct Check {
    /// Lowest severity to report; `page` omits warnings
    #[arg(long, value_enum, default_value_t = Urgency::Warn)]
    pub severity: Urgency,
    #[command(flatten)]
    pub connect: Connect,
    /// Used if no gateway responds
    #[command(flatten)]
    pub quorum: Quorum,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Urgency {
    Warn,
    Page,
}

impl From<Urgency> for Severity {
    fn from(urgency: Urgency) -> Self {
        match urgency {
            Urgency::Warn => Self::Warn,
            Urgency::Page => Self::Page,
        }
    }
}
