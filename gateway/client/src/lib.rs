//! Esker's native client: produce, read and administer over QUIC.
//!
//! ```no_run
//! use esker_client::{Client, ClientConfig, ProducerConfig, Record, Start, Trust};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let trust = Trust::CaFile("esker-data/tls/ca.pem".into());
//! let client = Client::connect(ClientConfig::new(["127.0.0.1:4433"], trust)).await?;
//! client.admin().create_topic("greetings", 1, &[("retention.ms", "-1")]).await?;
//!
//! let producer = client.producer(ProducerConfig::default())?;
//! let delivery = producer.send("greetings", None, Record::value("hello")).await?;
//! println!("stored at offset {}", delivery.await?.offset);
//! producer.close().await;
//!
//! let mut reader = client.reader("greetings", 0, Start::Earliest);
//! while let Some(fetched) = reader.next().await {
//!     for record in fetched?.records()? {
//!         println!("{:?}", record?.value);
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Every error has an [`ErrorClass`]: retry, refresh metadata, fatal, or unknown outcome. The library handles the first
//! two until its timeout, and returns the rest to the caller. See [`Error`], [`SendError`] and [`ReadError`].

mod about;
mod admin;
mod backoff;
mod call;
mod client;
mod cluster;
mod config;
mod connection;
mod consumer;
mod dead_letters;
mod deletions;
mod error;
mod groups;
mod identity;
mod lag;
mod login;
mod lost;
mod member;
mod mirror;
mod pages;
mod partitioner;
mod pool;
mod producer;
mod reader;
mod recovery_point;
mod redrive;
mod rights;
mod stream;
mod subscriber;
mod subscriptions;
mod tls;
mod transactions;
mod undo;
mod unexplained;
mod upkeep;
mod usage;

pub use admin::Admin;
pub use client::Client;
pub use config::{ClientConfig, Trust};
pub use consumer::{Consumer, ConsumerConfig, ConsumerError, ConsumerEvent, ConsumerRecord, TopicPartition};
pub use dead_letters::DeadLetters;
pub use error::{Error, ReadError, RemoteError, SendError};
pub use esker_types::transactions::Aborted;
pub use esker_types::{ErrorClass, ErrorCode, Offset};
pub use esker_wire::batch::{Compression, DecodeLimits, Header, Record as StoredRecord};
pub use esker_wire::native;
pub use identity::{Identity, Login, Tokens};
pub use lag::{OffsetChange, PartitionLag, ResetError, ResetPlan};
pub use member::{Held, Member};
pub use mirror::MirrorWriter;
pub use partitioner::partition_of_key;
pub use producer::{Delivered, Delivery, Producer, ProducerConfig, Record};
pub use reader::{Batches, Fetched, FetchedRecords, History, Reader, ReaderConfig, Scan, Start};
pub use recovery_point::RecoveryPoint;
pub use redrive::{RedriveOptions, Redriven};
pub use rights::{Membership, UserChange};
pub use subscriber::{AckError, Message, Receipt, Subscriber, SubscriberConfig};
pub use subscriptions::Backlog;
pub use transactions::{Transaction, TransactionConfig, TransactionError, TransactionalProducer};
pub use undo::UndeleteOptions;
