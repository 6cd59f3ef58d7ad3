//! Processes the records of a subscription: `subscribe SERVERS CA_FILE TOPIC SUBSCRIPTION`.

use esker_client::{Client, ClientConfig, Trust};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [servers, ca, topic, subscription] = &args[..] else {
        return Err("usage: subscribe SERVERS CA_FILE TOPIC SUBSCRIPTION".into());
    };
    let client = Client::connect(ClientConfig::new(servers.split(','), Trust::CaFile(ca.into()))).await?;
    let mut subscriber = client.subscribe(topic, subscription).await?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        let message = tokio::select! {
            _ = &mut interrupted => break,
            next = subscriber.next() => next.ok_or("the subscriber has stopped")??,
        };
        match String::from_utf8(message.record().value.as_deref().unwrap_or_default().to_vec()) {
            Ok(text) => {
                println!("{} (delivery {})", text, message.delivery_count());
                message.ack()
            }
            Err(error) => message.reject(error.to_string()),
        };
    }
    Ok(subscriber.close().await?)
}
