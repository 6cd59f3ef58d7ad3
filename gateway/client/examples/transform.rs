//! Copies what a topic holds into another in upper case, exactly once: `transform SERVERS CA_FILE FROM TO`.

use esker_client::{Client, ClientConfig, ConsumerConfig, ConsumerEvent, Record, TransactionConfig, Trust};

const RECORDS_PER_TRANSACTION: usize = 1000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [servers, ca, from, to] = &args[..] else { return Err("usage: transform SERVERS CA_FILE FROM TO".into()) };
    let client = Client::connect(ClientConfig::new(servers.split(','), Trust::CaFile(ca.into()))).await?;
    let mut producer = client.transactional_producer("transform", TransactionConfig::default()).await?;
    let mut config = ConsumerConfig::new("transform", [from]);
    (config.auto_commit, config.stop_at_end) = (false, true);
    let mut consumer = client.consumer(config)?;
    let mut is_done = false;
    while !is_done {
        let mut transaction = producer.begin().await?;
        for _ in 0..RECORDS_PER_TRANSACTION {
            match consumer.next_event().await.transpose()? {
                Some(ConsumerEvent::Record(read)) => {
                    let value = read.record.value.unwrap_or_default().to_ascii_uppercase();
                    // The commit fails if a delivery does.
                    drop(transaction.send(to, None, Record::value(value)).await?);
                }
                // Commit before another member takes the partitions.
                Some(ConsumerEvent::Revoking(_)) => break,
                // The open transaction is aborted, and the next run continues at the committed offsets.
                Some(ConsumerEvent::Lost(_)) => return Err("the group removed this consumer".into()),
                Some(_) => {}
                None => {
                    is_done = true;
                    break;
                }
            }
        }
        consumer.commit_in(&mut transaction).await?;
        transaction.commit().await?;
    }
    producer.close().await;
    Ok(consumer.close().await?)
}
