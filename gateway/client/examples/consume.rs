//! Prints a topic as a member of a consumer group: `consume SERVERS CA_FILE GROUP TOPIC`.

use esker_client::{Client, ClientConfig, ConsumerConfig, Trust};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [servers, ca, group, topic] = &args[..] else {
        return Err("usage: consume SERVERS CA_FILE GROUP TOPIC".into());
    };
    let client = Client::connect(ClientConfig::new(servers.split(','), Trust::CaFile(ca.into()))).await?;
    let mut consumer = client.consumer(ConsumerConfig::new(group, [topic]))?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        let read = tokio::select! {
            _ = &mut interrupted => break,
            read = consumer.next_record() => read.ok_or("the consumer has stopped")??,
        };
        let value = read.record.value.unwrap_or_default();
        println!("{} {} {}", read.partition, read.record.offset, String::from_utf8_lossy(&value));
    }
    Ok(consumer.close().await?)
}
