//! A mirror process: it verifies where the copy ends, and pipelines appends from there.

use esker_gateway_core::mirror::{Continuity, continuity, decided};
use esker_gateway_core::partition::{Completed, Event, Mirrored, Refusal, Ticket};
use esker_types::{Offset, PartitionId, Rules, Time};
use esker_wire::batch::{DecodeLimits, Record, split};
use esker_wire::native::MirrorAppend;

use crate::client::record_value;
use crate::network::Node;
use crate::oracle::Value;
use crate::sometimes::Case;
use crate::world::{Message, World};

/// Tickets of mirrors are far from those of producers.
const TICKETS: Ticket = 1 << 50;
const IN_FLIGHT_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Writer {
    stream: Option<Stream>,
    /// The source's log does not continue the copy.
    pub has_stopped: bool,
}

#[derive(Debug)]
struct Stream {
    id: u64,
    gateway: usize,
    source_epoch: u32,
    next: Offset,
    sent: usize,
    acked: usize,
    /// The stream is abandoned if a response takes longer.
    deadline: Time,
}

/// An append that was sent.
#[derive(Debug)]
pub struct Request {
    writer: usize,
    stream: u64,
    end: Offset,
    records: Vec<(Offset, Value)>,
}

impl<R: Rules> World<R> {
    pub(super) fn step_writer(&mut self, index: usize) {
        let (now, source_epoch) = (self.queue.now(), self.mirror.source.epoch);
        let writer = &mut self.mirror.writers[index];
        writer.stream.take_if(|stream| {
            stream.source_epoch != source_epoch || (stream.acked < stream.sent && now > stream.deadline)
        });
        match &writer.stream {
            None if writer.has_stopped => {}
            None => self.open_stream(index),
            Some(stream) if stream.sent.saturating_sub(stream.acked) < IN_FLIGHT_MAX => self.copy(index),
            Some(_) => {}
        }
    }

    fn open_stream(&mut self, index: usize) {
        let id = self.partitions[0];
        let Some((gateway, hosted)) = self.owner_index(id).zip(self.hosted_by_owner(id)) else { return };
        let state = hosted.partition.info().and_then(|info| info.record.mirror_state());
        let accepts = state.is_some_and(|state| state.accepts_mirror());
        let Some(bounds) = hosted.partition.bounds().ok().filter(|_| accepts) else { return };
        let end = bounds.high_watermark;
        let Some(entries) = self.read_mirror_log(id, bounds.log_start..end) else { return };
        let source = &self.mirror.source;
        let last = entries.iter().flat_map(|entry| records(entry.payload())).last();
        let found = last.map(|last| continuity::<R>(&last, &source.fetch(last.offset, 1), !source.is_unclean));
        if source.end < end || matches!(found, Some(Ok(Continuity::Different | Continuity::Missing) | Err(_))) {
            self.cases.hit(Case::MirrorDiverged);
            self.mirror.writers[index].has_stopped = true;
        } else if found != Some(Ok(Continuity::Unknown)) {
            let (source_epoch, deadline) = (source.epoch, Time::ZERO);
            self.mirror.streams += 1;
            let stream =
                Stream { id: self.mirror.streams, gateway, source_epoch, next: end, sent: 0, acked: 0, deadline };
            self.mirror.writers[index].stream = Some(stream);
        }
    }

    fn copy(&mut self, writer: usize) {
        let patience = self.plan.member_timeout() + self.plan.partition_config().metadata_retry;
        let (now, mirror) = (self.queue.now(), &mut self.mirror);
        let Some(stream) = &mut mirror.writers[writer].stream else { return };
        let from = stream.next.max(mirror.source.log_start);
        let log = mirror.source.fetch(from, mirror.rng.range(1, 4) as usize);
        let Ok(copied) = decided::<R>(from, &log, usize::MAX) else {
            mirror.writers[writer] = Writer { stream: None, has_stopped: true };
            return;
        };
        if copied.end == stream.next {
            return;
        }
        let mut request = MirrorAppend::new(stream.next, copied.end);
        (request.aborted, request.log_start) = (copied.aborted, if mirror.keeps_history { 0 } else { log.log_start });
        let mirrored = Mirrored::check(&request, copied.batches.clone(), stream.id, stream.sent == 0);
        let mirrored = mirrored.expect("the source's batches are valid");
        let value =
            |record: Record| (record.offset, record_value(&record.key.unwrap_or_default(), record.value.as_deref()));
        let records = records(copied.batches).map(value).collect();
        let ticket = TICKETS + mirror.requests.len() as Ticket;
        mirror.requests.push(Request { writer, stream: stream.id, end: copied.end, records });
        (stream.next, stream.sent, stream.deadline) = (copied.end, stream.sent + 1, now + patience);
        let to = Node::Gateway(stream.gateway as u16);
        self.send(node(writer), to, Message::MirrorAppend { ticket, mirrored });
    }

    pub fn on_mirror_append(&mut self, gateway: usize, ticket: Ticket, mirrored: Mirrored) {
        self.partition_event(gateway, self.partitions[0], Event::MirrorAppend { ticket, mirrored });
    }

    /// False: the ticket is not a mirror's.
    pub fn mirror_appended(
        &mut self,
        gateway: usize,
        id: PartitionId,
        ticket: Ticket,
        result: &Result<Completed, Refusal>,
    ) -> bool {
        let Some(request) = self.mirror_request(ticket) else { return false };
        let (writer, end, records) = (request.writer, request.end, request.records.clone());
        if result.is_ok() {
            self.cases.hit(Case::MirrorAcked);
            self.check_ack(id, end - 1);
            records.into_iter().for_each(|(offset, value)| self.oracle.acked(id, offset, &[value]));
        }
        self.send(
            Node::Gateway(gateway as u16),
            node(writer),
            Message::MirrorAppended { ticket, is_ok: result.is_ok() },
        );
        true
    }

    pub fn on_mirror_appended(&mut self, ticket: Ticket, is_ok: bool) {
        let Some(&Request { writer, stream: id, .. }) = self.mirror_request(ticket) else { return };
        let stream = &mut self.mirror.writers[writer].stream;
        match stream.as_mut().filter(|stream| stream.id == id) {
            Some(stream) if is_ok => stream.acked += 1,
            Some(_) => *stream = None,
            None => {}
        }
    }

    fn mirror_request(&self, ticket: Ticket) -> Option<&Request> {
        self.mirror.requests.get(usize::try_from(ticket.checked_sub(TICKETS)?).ok()?)
    }
}

fn node(writer: usize) -> Node {
    Node::Client(2_000 + writer as u16)
}

fn records(batches: bytes::Bytes) -> impl Iterator<Item = Record> {
    split(batches, false).flatten().flat_map(|batch| batch.records(DecodeLimits::default())).flatten().flatten()
}
