//! A client of a machine: it has facts written down, and asks for them again and again.

use esker_types::random::Rng;
use esker_types::{PartitionId, Rules};

use super::{Question, Told};
use crate::network::Node;
use crate::sometimes::Case;
use crate::transactions::TELLERS;
use crate::world::{Message, What, World};

/// Facts of one client; so all clients' facts are different.
const FACTS: u32 = 1_000;
/// Clients of machines stand behind producers and readers.
const NODES: u16 = 2_000;
/// More than any machine takes for an answer: asked again sooner, it would answer old questions for ever.
const PATIENCE_NS: u64 = 1_000_000_000;

#[derive(Debug)]
pub struct Asker {
    pub partition: PartitionId,
    /// Answered with `Done`: they are true from then on.
    pub kept: Vec<u32>,
    next: u32,
    /// Facts still to be made.
    left: u64,
    /// Facts to be asked for before it is done.
    check: Vec<u32>,
    /// Without an answer so far.
    asks: Option<Question>,
    /// Number of the last question sent: answers to others are old news.
    number: u64,
    gateway: usize,
}

/// A question on its way.
#[derive(Clone, Debug)]
pub struct Asked {
    pub asker: usize,
    pub number: u64,
    pub partition: PartitionId,
    pub question: Question,
}

impl Asker {
    /// Makes so many facts, and asks for those of others in `check`.
    pub fn new(index: usize, partition: PartitionId, facts: u64, check: Vec<u32>) -> Self {
        let next = index as u32 * FACTS;
        Self { partition, kept: Vec::new(), next, left: facts, check, asks: None, number: 0, gateway: 0 }
    }

    pub fn is_done(&self) -> bool {
        self.left == 0 && self.check.is_empty() && self.asks.is_none()
    }

    pub fn give_up(&mut self) {
        (self.left, self.asks) = (0, None);
        self.check.clear();
    }

    /// What it wants to know next: mostly something new, sometimes what it has heard before.
    fn question(&mut self, rng: &mut Rng) -> Option<Question> {
        if self.asks.is_none() && !self.is_done() {
            let old = (!self.kept.is_empty()).then(|| rng.pick(&self.kept));
            self.asks = Some(match (old, self.check.last()) {
                (Some(fact), _) if rng.chance(300) => Question::Recall(fact),
                (Some(fact), _) if rng.chance(300) => Question::Keep(fact),
                _ if rng.chance(200) => Question::Stir(rng.below(5) as u32),
                (_, Some(fact)) => Question::Recall(*fact),
                _ => Question::Keep(self.next),
            });
        }
        self.asks.clone()
    }
}

impl<R: Rules> World<R> {
    pub fn add_asker(&mut self, partition: PartitionId, facts: u64, check: Vec<u32>, after_ns: u64) {
        let asker = self.askers.len();
        self.askers.push(Asker::new(asker, partition, facts, check));
        self.queue.after_ns(after_ns, What::AskerWake { asker, number: 0 });
    }

    /// Asks the next question, or the last one again if nobody has answered it.
    pub fn on_asker_wake(&mut self, index: usize, number: u64) {
        let asker = &mut self.askers[index];
        if asker.number != number {
            return;
        }
        let Some(question) = asker.question(&mut self.rng) else { return };
        asker.number += 1;
        let (number, partition, gateway) = (asker.number, asker.partition, asker.gateway);
        let asked = Asked { asker: index, number, partition, question };
        self.send(Node::Client(NODES + index as u16), Node::Gateway(gateway as u16), Message::Ask(asked));
        self.queue.after_ns(PATIENCE_NS, What::AskerWake { asker: index, number });
        // If nobody answers, somebody else may.
        let owner = self.owner_index(partition).filter(|_| self.rng.chance(800));
        self.askers[index].gateway = owner.unwrap_or_else(|| self.rng.index(self.gateways.len()));
    }

    pub fn answer_asker(&mut self, g: usize, asker: usize, number: u64, told: Told) {
        let node = if asker < TELLERS { NODES + asker as u16 } else { asker as u16 };
        let to = Node::Client(node);
        self.send(Node::Gateway(g as u16), to, Message::Told { asker, number, told });
    }

    pub fn on_told(&mut self, index: usize, number: u64, told: Told) {
        if let Some(teller) = index.checked_sub(TELLERS) {
            return self.on_teller_told(teller, number, told);
        }
        let asker = &mut self.askers[index];
        if asker.number != number {
            return;
        }
        let Some(question) = asker.asks.clone().filter(|_| told != Told::Refused) else {
            let back_off = self.rng.latency_ns(self.plan.metadata_us * 4 + self.plan.network_us * 8);
            return self.queue.after_ns(back_off, What::AskerWake { asker: index, number });
        };
        asker.asks = None;
        match (question, told) {
            (Question::Keep(fact), Told::Done) => {
                self.cases.hit(Case::FactKept);
                if fact == asker.next {
                    asker.kept.push(fact);
                    asker.next += 1;
                    asker.left = asker.left.saturating_sub(1);
                }
            }
            (Question::Recall(fact), Told::Found(true)) => {
                self.cases.hit(Case::FactRecalled);
                asker.check.retain(|open| *open != fact);
            }
            (Question::Stir(_), _) => {}
            (question, told) => {
                let sure = !self.oracle.excuses.loss(asker.partition);
                if sure {
                    let partition = asker.partition;
                    self.oracle
                        .fail("machine", format!("partition {partition}: {question:?} was answered with {told:?}"));
                }
                asker.check.clear();
            }
        }
        let pause = self.rng.latency_ns(self.plan.think_us);
        self.queue.after_ns(pause, What::AskerWake { asker: index, number });
    }
}
