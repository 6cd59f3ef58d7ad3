//! Questions of partitions and machines about transactions, on their way to whoever answers them. Who asks need not know where that
//! is; the transaction service does.

use esker_gateway_core::ask::{Answer, Question};
use tokio::sync::{mpsc, oneshot};

/// Questions that wait to be sent.
const WAITING_MAX: usize = 1 << 16;

pub struct Asked {
    pub question: Question,
    /// Closed: nobody wants to know any more.
    pub reply: oneshot::Sender<Answer>,
}

/// The way there. Clones share it.
#[derive(Clone)]
pub struct Asks {
    questions: mpsc::Sender<Asked>,
}

impl Asks {
    pub fn new() -> (Self, mpsc::Receiver<Asked>) {
        let (questions, inbox) = mpsc::channel(WAITING_MAX);
        (Self { questions }, inbox)
    }

    /// None: too many wait, or the gateway is stopping.
    pub async fn ask(&self, question: Question) -> Option<Answer> {
        let (reply, answer) = oneshot::channel();
        self.questions.try_send(Asked { question, reply }).ok()?;
        answer.await.ok()
    }
}
