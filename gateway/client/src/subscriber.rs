//! Consuming from a subscription: records are leased to one consumer at a time and acknowledged one by one.
//!
//! The application and a driver task share one [`State`]. The driver keeps a stream to every gateway that leads a partition of the
//! topic; [`Partition`] decides on credit and acknowledgements.

mod decode;
mod driver;
mod link;
mod message;
mod partition;
mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use esker_wire::batch::DecodeLimits;
use esker_wire::native::{CREDIT_BYTES_MAX, CREDIT_RECORDS_MAX};
use tokio::task::JoinHandle;

pub use self::message::{AckError, Message, Receipt};
use self::state::{Phase, Shared};
use crate::client::{Client, random_u64};
use crate::error::Error;

/// Options of [`Client::subscribe_with`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SubscriberConfig {
    pub topic: String,
    /// The subscription must exist: see [`Admin::create_subscription`](crate::Admin::create_subscription).
    pub subscription: String,
    /// The subscriber prefetches as many records as the application takes in one second: at least one per partition, and at most
    /// this many. 1 to 50,000; the default is 4,000. Raise it on links with a long round trip. In mode `key`, prefetched records
    /// bind their keys to this consumer, so a higher value can lower the subscription's throughput.
    pub prefetch_records: u32,
    /// The same limit in bytes, up to 32 MiB. The default is 16 MiB.
    pub prefetch_bytes: u64,
    /// Renew the lease of a [`Message`] for as long as the application holds it, up to 15 minutes (default `true`).
    pub auto_renew: bool,
    pub decode: DecodeLimits,
}

impl SubscriberConfig {
    pub fn new(topic: &str, subscription: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            subscription: subscription.to_owned(),
            prefetch_records: 4_000,
            prefetch_bytes: 16 << 20,
            auto_renew: true,
            decode: DecodeLimits::default(),
        }
    }

    fn validate(&self) -> Result<(), Error> {
        let (records, bytes) = (CREDIT_RECORDS_MAX / 2, CREDIT_BYTES_MAX / 2);
        if !(1..=records).contains(&self.prefetch_records) || !(1..=bytes).contains(&self.prefetch_bytes) {
            return Err(Error::Config(format!(
                "prefetch_records must be 1 to {records}, and prefetch_bytes 1 to {bytes}"
            )));
        }
        Ok(())
    }
}

/// One consumer of a subscription. Delivery is at least once. It reconnects and follows leaders automatically.
///
/// If it is dropped, it releases what it has prefetched and leaves after the last [`Message`] is acknowledged.
///
/// ```no_run
/// # async fn example(client: esker_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut orders = client.subscribe("orders", "billing").await?;
/// while let Some(message) = orders.next().await {
///     let message = message?;
///     match message.record().value {
///         Some(_) => message.ack(),
///         None => message.reject("the order is empty"),
///     };
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Subscriber {
    shared: Arc<Shared>,
    driver: JoinHandle<Result<(), Error>>,
}

impl Client {
    /// Joins a subscription with the default options.
    ///
    /// # Errors
    /// [`ErrorCode::UnknownGroup`](crate::ErrorCode::UnknownGroup) if the subscription does not exist.
    pub async fn subscribe(&self, topic: &str, subscription: &str) -> Result<Subscriber, Error> {
        self.subscribe_with(SubscriberConfig::new(topic, subscription)).await
    }

    /// Joins a subscription. Returns when a gateway has accepted the consumer.
    pub async fn subscribe_with(&self, config: SubscriberConfig) -> Result<Subscriber, Error> {
        config.validate()?;
        let topic = self.cluster.topic(&config.topic, None).await?;
        let name = &self.cluster.pool.config.name;
        let member = format!("{}-{:016x}", &name[..name.floor_char_boundary(64)], random_u64());
        let shared = Arc::new(Shared::new(config));
        let driver = tokio::spawn(driver::run(self.cluster.clone(), shared.clone(), topic, member));
        let subscriber = Subscriber { shared, driver };
        loop {
            {
                let mut state = subscriber.shared.state.lock();
                if let Some(error) = state.error.take() {
                    return Err(error);
                }
                if state.terms.is_some() {
                    break;
                }
            }
            subscriber.shared.arrived.notified().await;
        }
        Ok(subscriber)
    }
}

impl Subscriber {
    /// Waits for the next record. Cancel-safe.
    ///
    /// After an error that is [retryable](Error::retryable), such as a partition that has been unavailable for the client's
    /// `call_timeout`, call it again. After any other error it returns None.
    pub async fn next(&mut self) -> Option<Result<Message, Error>> {
        loop {
            {
                let mut state = self.shared.state.lock();
                if let Some(error) = state.error.take() {
                    return Some(Err(error));
                }
                if state.phase == Phase::Ended {
                    return None;
                }
                if let Some((leased, needs_credit)) = state.take() {
                    drop(state);
                    if needs_credit {
                        self.shared.work.notify_one();
                    }
                    return Some(Ok(Message::new(self.shared.clone(), leased)));
                }
            }
            self.shared.arrived.notified().await;
        }
    }

    /// Waits until the acknowledgements so far are committed, then leaves. Prefetched records, and messages that the application
    /// still holds, go to other consumers at once.
    ///
    /// # Errors
    /// Acknowledgements were not committed within the client's `call_timeout`. Their records are delivered again.
    pub async fn close(mut self) -> Result<(), Error> {
        self.shared.stop(Phase::Closing);
        (&mut self.driver).await.unwrap_or(Err(Error::Closed))
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.shared.stop(Phase::Dropped);
    }
}
