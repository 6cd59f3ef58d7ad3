use std::time::Duration;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use esker_client::{Delivered, Header, ProducerConfig, Record};
use esker_display::text::link;
use serde::de::IgnoredAny;

use super::sheet::{Field, Panel, Sheet, rejected};
use super::{render, tabs};
use crate::caller::Caller;
use crate::form::Form;
use crate::trouble::Trouble;

/// Shorter than the time for a response, so that the page can say whether the record may be stored.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(8);

pub async fn show(caller: Caller, Path(topic): Path<String>) -> Result<Response, Trouble> {
    render(&sheet(&caller, &topic).await?)
}

async fn sheet(caller: &Caller, topic: &str) -> Result<Sheet, Trouble> {
    let last = caller.link.client.admin().describe_topic(topic).await?.partition_count.saturating_sub(1);
    let (text, base64) = (("text", "Text"), ("base64", "Base64"));
    let formats = [text, ("json", "JSON (validated)"), base64, ("null", "None (tombstone)")];
    let panel = Panel::new("Produce a record", format!("/topics/{}/produce", link(topic)), "Produce record").fields([
        Field::text("key", "Key").placeholder("none"),
        Field::select("key-format", "Key format", &[text, base64]),
        Field::area("value", "Value"),
        Field::select("value-format", "Value format", &formats),
        Field::text("partition", "Partition")
            .placeholder("automatic")
            .hint(format!("0 to {last}. By default the key selects it.")),
        Field::area("headers", "Headers").placeholder("trace-id=4bf92f35").hint("One NAME=VALUE per line."),
    ]);
    let sheet = Sheet::new(caller, "topics", topic).await.under("Topics", "/topics");
    Ok(sheet.tabs(tabs::of_topic(topic, "/produce")).panel(panel))
}

pub async fn send(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    // Before the record is sent: an error page after it would hide that it is stored.
    let sheet = sheet(&caller, &topic).await?;
    match produce(&caller, &topic, &form).await {
        Ok(Delivered { partition, offset }) => {
            let to = format!("/topics/{}/messages?partition={partition}&from={offset}&to={offset}", link(&topic));
            let notice = format!("The record is stored at offset {offset} of partition {partition}.");
            render(&sheet.filled(&form).notice(notice, "View it", to))
        }
        Err(trouble) => rejected(trouble, &form, async { Ok(sheet) }).await,
    }
}

async fn produce(caller: &Caller, topic: &str, form: &Form) -> Result<Delivered, Trouble> {
    let partition = Some(form.text("partition")).filter(|text| !text.is_empty());
    let partition =
        partition.map(|text| text.parse::<u32>().map_err(|_| format!("{text:?} is not a partition number")));
    let (partition, record) = (partition.transpose().map_err(Trouble::bad)?, record(form).map_err(Trouble::bad)?);
    let config = ProducerConfig { delivery_timeout: DELIVERY_TIMEOUT, ..ProducerConfig::default() };
    let producer = caller.link.client.producer(config)?;
    Ok(producer.send(topic, partition, record).await?.await?)
}

fn record(form: &Form) -> Result<Record, String> {
    let field = |name: &str| form.get(name).unwrap_or_default();
    let key = if field("key").is_empty() { None } else { decode("key", field("key"), field("key-format"))? };
    let header = |line: &str| {
        let (name, value) = line.split_once('=').ok_or_else(|| format!("the header {line:?} is not NAME=VALUE"))?;
        Ok(Header { key: name.trim().to_owned().into(), value: Some(value.to_owned().into()) })
    };
    let headers = field("headers").lines().filter(|line| !line.trim().is_empty()).map(header);
    let headers = headers.collect::<Result<_, String>>()?;
    Ok(Record { key, value: decode("value", field("value"), field("value-format"))?, headers, timestamp_ms: None })
}

fn decode(part: &str, text: &str, format: &str) -> Result<Option<Bytes>, String> {
    // Browsers send every line break as CRLF.
    let text = text.replace("\r\n", "\n");
    match format {
        "" | "text" => Ok(Some(text.into())),
        "json" => match serde_json::from_str::<IgnoredAny>(&text) {
            Ok(_) => Ok(Some(text.into())),
            Err(error) => Err(format!("the {part} is not valid JSON: {error}")),
        },
        "base64" => match STANDARD.decode(text.split_whitespace().collect::<String>()) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(format!("the {part} is not valid Base64: {error}")),
        },
        "null" if text.trim().is_empty() => Ok(None),
        "null" => Err(format!("a tombstone has no {part}: clear it, or select another format")),
        other => Err(format!("unknown format {other:?} of the {part}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_stored_as_it_was_typed() {
        let bytes = |bytes: &'static [u8]| Ok(Some(Bytes::from_static(bytes)));
        assert_eq!(decode("value", " a\r\nb ", "text"), bytes(b" a\nb "));
        assert_eq!(decode("value", "", "text"), bytes(b""));
        assert_eq!(decode("value", "{\"b\": 1.10}", "json"), bytes(b"{\"b\": 1.10}"));
        assert_eq!(decode("value", "/w\r\nA=", "base64"), bytes(b"\xff\0"));
        assert_eq!(decode("value", "", "null"), Ok(None));
        for (text, format) in [("{", "json"), ("", "json"), ("!", "base64"), ("x", "null"), ("x", "avro")] {
            assert!(decode("value", text, format).is_err(), "{text} {format}");
        }
    }
}
