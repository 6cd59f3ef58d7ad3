//! Fetches of `__consumer_offsets`, whose records are stored in another format than Kafka's.

use esker_gateway_core::groups::in_kafka_layout;
use esker_gateway_data::read::Cut;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::batch::split;

/// The batches of `stored` in Kafka's layout. Their size changes, so the limits of the fetch apply again.
pub fn translate(stored: Cut, bytes_max: usize, at_least_one: bool) -> Result<Cut, ErrorInfo> {
    let mut out = Cut { next: stored.next, ..Cut::default() };
    for batch in stored.parts.into_iter().flat_map(|part| split(part, false)) {
        let batch = batch.and_then(|batch| in_kafka_layout(&batch)).map_err(|error| {
            ErrorInfo::new(ErrorCode::Internal, format!("a batch of __consumer_offsets does not parse: {error}"))
        })?;
        let header = batch.header();
        if out.len + header.total_len > bytes_max && !(at_least_one && out.len == 0) {
            out.next = header.base_offset;
            break;
        }
        out.len += header.total_len;
        out.records += u64::from(header.count.cast_unsigned());
        out.parts.push(batch.into_bytes());
    }
    Ok(out)
}
