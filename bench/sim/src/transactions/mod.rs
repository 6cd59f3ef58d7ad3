//! Transactions over a simulated cluster: the first partition is the log of their coordinator, clients write to the others. The
//! code under test is the coordinator and the partitions; clients and the way of their questions are simulated.
//!
//! [`check`] holds the logs against what clients were told: each transaction counts in all of its partitions or in none.

mod carry;
mod check;
mod client;
mod restore;
mod teller;

use std::time::Duration;

use esker_gateway_core::transactions::{Config, Coordinator, Request, Response};
use esker_types::testing::OneBroken;

use crate::machines::{Guest, Hosted, Question, Told, guest};
use crate::plan::Plan;

pub use carry::{Carried, Questioner};
pub use check::Ledger;
pub use teller::Teller;

/// Tellers stand behind all other clients, also in the numbers that they ask under.
pub const TELLERS: usize = 3_000;

/// Machines know no type of rules from outside: this one has all of them, unless a test breaks one.
pub fn coordinator(plan: &Plan) -> Box<Hosted> {
    let config = Config {
        patience: Duration::from_micros(plan.nemesis_us),
        snapshot_bytes: plan.snapshot_bytes as usize,
        ..Config::default()
    };
    guest(Coordinator::<OneBroken>::new(config), Duration::ZERO)
}

impl Guest for Coordinator<OneBroken> {
    fn ask(question: Question) -> Request {
        match question {
            Question::Transaction(request) => request,
            other => panic!("{other:?} is not for a coordinator of transactions"),
        }
    }

    fn hear(response: Response) -> Told {
        Told::Transaction(response)
    }
}
