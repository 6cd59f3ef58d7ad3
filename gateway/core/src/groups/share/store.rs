//! The records of a share group. Written from `cluster.version` 10 on.

use std::time::Duration;

use esker_types::TopicId;
use prost::Message;

use super::{Member, Share};
use crate::groups::Config;
use crate::groups::out::Out;
use crate::groups::record::{Key, Value, WRITTEN};

/// A share group without its members.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ShareValue {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(int64, tag = "3")]
    since_ms: i64,
    #[prost(message, repeated, tag = "4")]
    topics: Vec<ShareTopicValue>,
    #[prost(uint64, optional, tag = "5")]
    session_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ShareTopicValue {
    #[prost(string, tag = "1")]
    name: String,
    /// 16 bytes.
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(uint32, tag = "3")]
    partitions: u32,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ShareMemberValue {
    #[prost(uint32, tag = "1")]
    pub version: u32,
    #[prost(string, optional, tag = "2")]
    pub rack: Option<String>,
    #[prost(string, tag = "3")]
    pub client_id: String,
    #[prost(string, tag = "4")]
    pub client_host: String,
    /// Sorted, each once.
    #[prost(string, repeated, tag = "5")]
    pub topics: Vec<String>,
    #[prost(int32, tag = "6")]
    pub epoch: i32,
    #[prost(int32, tag = "7")]
    pub previous_epoch: i32,
}

impl Value for ShareValue {
    fn version(&self) -> u32 {
        self.version
    }
}

impl Value for ShareMemberValue {
    fn version(&self) -> u32 {
        self.version
    }
}

pub fn session_of(own_ms: Option<u64>, config: &Config) -> Duration {
    own_ms.map_or(config.consumer_session_timeout, |ms| Duration::from_millis(ms).min(config.session_timeout_max))
}

impl Share {
    /// Encoded size of the header and the members.
    pub fn bytes(&self) -> usize {
        self.header_bytes + self.member_bytes
    }

    /// Writes what has changed.
    pub fn store(&mut self, out: &mut Out) {
        for id in std::mem::take(&mut self.dirty_members) {
            let key = Key::ShareMember { group: self.name.clone(), member: id.clone() };
            let Some(member) = self.members.get_mut(&id) else {
                out.put::<ShareMemberValue>(&key, None);
                continue;
            };
            member.value.version = WRITTEN;
            out.put(&key, Some(&member.value));
            self.member_bytes -= member.bytes;
            member.bytes = id.len() + member.value.encoded_len();
            self.member_bytes += member.bytes;
        }
        if std::mem::take(&mut self.dirty) {
            let topic = |(name, (id, partitions)): (&String, &(TopicId, u32))| ShareTopicValue {
                name: name.clone(),
                id: id.0.to_vec(),
                partitions: *partitions,
            };
            let value = ShareValue {
                version: WRITTEN,
                epoch: self.epoch,
                since_ms: self.since_ms,
                topics: self.topics.iter().map(topic).collect(),
                session_ms: self.session_ms,
            };
            self.header_bytes = self.name.len() + value.encoded_len();
            out.put(&Key::Share { group: self.name.clone() }, Some(&value));
        }
    }

    pub fn store_all(&mut self, out: &mut Out) {
        self.dirty_members.extend(self.members.keys().cloned());
        self.dirty = true;
        self.store(out);
    }

    /// Deletes a group without members from the log.
    pub fn forget(&mut self, out: &mut Out) {
        if self.header_bytes > 0 {
            out.put::<ShareValue>(&Key::Share { group: self.name.clone() }, None);
        }
    }

    pub fn load(&mut self, value: ShareValue) {
        self.header_bytes = self.name.len() + value.encoded_len();
        (self.epoch, self.since_ms, self.session_ms) = (value.epoch, value.since_ms, value.session_ms);
        let topic = |topic: ShareTopicValue| Some((topic.name, (TopicId(topic.id.try_into().ok()?), topic.partitions)));
        self.topics = value.topics.into_iter().filter_map(topic).collect();
    }

    pub fn load_member(&mut self, id: &str, value: ShareMemberValue) {
        self.drop_member(id);
        let bytes = id.len() + value.encoded_len();
        self.member_bytes += bytes;
        self.members.insert(id.to_owned(), Member { value, bytes, ..Member::default() });
    }

    pub fn drop_member(&mut self, id: &str) {
        self.member_bytes -= self.members.remove(id).map_or(0, |member| member.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        assert_eq!(&Key::Share { group: "g".into() }.encode()[..], b"\x08\x01\x10\x09\x1a\x01g");
        let key = Key::ShareMember { group: "g".into(), member: "m".into() };
        assert_eq!(&key.encode()[..], b"\x08\x01\x10\x0a\x1a\x01g\x22\x01m");
        let topics = vec![ShareTopicValue { name: "t".into(), id: vec![7], partitions: 3 }];
        let group = ShareValue { version: 1, epoch: 2, since_ms: 9, topics, session_ms: Some(5) };
        assert_eq!(group.encode_to_vec(), b"\x08\x01\x10\x02\x18\x09\x22\x08\x0a\x01t\x12\x01\x07\x18\x03\x28\x05");
        let (rack, client_id, client_host, topics) = (Some("r".into()), "c".into(), "h".into(), vec!["t".into()]);
        let member = ShareMemberValue { version: 1, rack, client_id, client_host, topics, epoch: 2, previous_epoch: 1 };
        assert_eq!(member.encode_to_vec(), b"\x08\x01\x12\x01r\x1a\x01c\x22\x01h\x2a\x01t\x30\x02\x38\x01");
    }
}
