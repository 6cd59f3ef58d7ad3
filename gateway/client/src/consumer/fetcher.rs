//! The task that reads one assigned partition.

use std::sync::Arc;
use std::time::Duration;

use esker_types::Offset;
use tokio::sync::mpsc;

use super::{ConsumerConfig, ConsumerError, ConsumerEvent, TopicPartition};
use crate::client::Client;
use crate::error::ReadError;
use crate::reader::{Fetched, ReaderConfig, Start};

/// After the reader, which retries by itself, has reported a failure.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Fetcher {
    pub client: Client,
    pub config: Arc<ConsumerConfig>,
    pub partition: TopicPartition,
    pub id: u64,
    pub sender: mpsc::Sender<Item>,
}

#[derive(Debug)]
pub(super) struct Item {
    pub partition: TopicPartition,
    pub fetcher: u64,
    pub piece: Piece,
}

#[derive(Debug)]
pub(super) enum Piece {
    /// The offset that the start stands for.
    Opened(Offset),
    Records(Fetched),
    Event(ConsumerEvent),
    Failed(ReadError),
    End,
}

impl Fetcher {
    pub async fn run(self, mut start: Start) {
        let last = loop {
            match self.read(start).await {
                Ok(()) => break Piece::End,
                Err(ReadError::OutOfRange { offset, log_start, .. }) if (0..log_start).contains(&offset) => {
                    self.skipped(offset, log_start).await;
                    start = Start::Offset(log_start);
                }
                Err(error) => break Piece::Failed(error),
            }
        };
        self.send(last).await;
    }

    async fn read(&self, start: Start) -> Result<(), ReadError> {
        let config = ReaderConfig { start, end: None, ..self.config.reader.clone() };
        let mut reader = self.client.reader_with(&self.partition.topic, self.partition.index, config);
        if self.config.read_uncommitted {
            reader.read_uncommitted();
        }
        while let Err(error) = reader.open().await {
            self.retry(error).await?;
        }
        if self.config.stop_at_end {
            reader.set_end(Some(reader.high_watermark()));
        }
        if let Some(position) = reader.next_offset() {
            self.send(Piece::Opened(position)).await;
        }
        loop {
            let next = reader.next().await;
            for range in reader.take_lost() {
                self.skipped(range.from, range.to).await;
            }
            match next {
                Some(Ok(fetched)) => self.send(Piece::Records(fetched)).await,
                Some(Err(error)) => self.retry(error).await?,
                None => return Ok(()),
            }
        }
    }

    async fn retry(&self, error: ReadError) -> Result<(), ReadError> {
        if !error.retryable() {
            return Err(error);
        }
        let error = ConsumerError::Read { partition: self.partition.clone(), error };
        self.send(Piece::Event(ConsumerEvent::Retrying(error))).await;
        tokio::time::sleep(RETRY).await;
        Ok(())
    }

    async fn skipped(&self, from: Offset, to: Offset) {
        let partition = self.partition.clone();
        tracing::warn!(%partition, from, to, "records were deleted or lost before they were consumed");
        self.send(Piece::Event(ConsumerEvent::Skipped { partition, offsets: from..to })).await;
    }

    async fn send(&self, piece: Piece) {
        // Fails only after the consumer is dropped, which aborts this task.
        let _ = self.sender.send(Item { partition: self.partition.clone(), fetcher: self.id, piece }).await;
    }
}
