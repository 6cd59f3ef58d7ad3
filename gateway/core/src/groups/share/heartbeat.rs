use std::time::Duration;

use esker_types::ErrorCode;

use super::store::session_of;
use super::{Share, ShareHeartbeat, ShareHeartbeated};
use crate::groups::out::Cx;
use crate::groups::{JOIN_EPOCH, LEAVE_EPOCH, Refused};

/// The longest heartbeat interval while a member waits for the start offsets of a topic.
const STARTING_INTERVAL: Duration = Duration::from_secs(1);

fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Refused> {
    Err(Refused { code, message: message.into() })
}

impl Share {
    pub fn heartbeat(&mut self, cx: &Cx<'_>, r: &ShareHeartbeat) -> Result<ShareHeartbeated, Refused> {
        self.admit(cx, r)?;
        if r.epoch == LEAVE_EPOCH {
            self.remove(cx, vec![r.member.clone()]);
            let (heartbeat_interval, unstarted) = (Duration::ZERO, Vec::new());
            return Ok(ShareHeartbeated { epoch: LEAVE_EPOCH, heartbeat_interval, assignment: None, unstarted });
        }
        let times = cx.topics.share_times(&self.name);
        let session_ms = times.session_timeout.map(|session| u64::try_from(session.as_millis()).unwrap_or(u64::MAX));
        self.dirty |= std::mem::replace(&mut self.session_ms, session_ms) != session_ms;
        let member = self.members.entry(r.member.clone()).or_default();
        member.deadline = cx.now + session_of(session_ms, cx.config);
        let mut value = member.value.clone();
        if let Some(topics) = &r.topics {
            value.topics.clone_from(topics);
            value.topics.sort_unstable();
            value.topics.dedup();
        }
        let mut changed = value.topics != member.value.topics;
        member.value.topics.clone_from(&value.topics);
        if changed {
            self.dirty_members.insert(r.member.clone());
        }
        if changed || self.resolved_at != Some(cx.topics.revision()) {
            changed |= self.resolve(cx);
        }
        if changed {
            self.bump(cx);
        }
        if r.epoch == JOIN_EPOCH {
            (value.client_id, value.client_host) = (r.client_id.clone(), r.client_host.clone());
        }
        value.rack = r.rack.clone().or(value.rack);
        if r.epoch != self.epoch {
            (value.previous_epoch, value.epoch) = (r.epoch, self.epoch);
        }
        let unstarted: Vec<_> = value.topics.iter().filter(|name| self.unstarted.contains(*name)).cloned().collect();
        if let Some(member) = self.members.get_mut(&r.member).filter(|member| member.value != value) {
            member.value = value;
            self.dirty_members.insert(r.member.clone());
        }
        // A client sends its subscription again after an error, when it may have missed an assignment.
        let assignment = (r.epoch != self.epoch || r.topics.is_some()).then(|| {
            let assigned = self.assign(|id| id == r.member).into_values().flatten();
            assigned.map(|(topic, _, partitions)| (topic, partitions)).collect()
        });
        let interval = times.heartbeat_interval.unwrap_or(cx.config.consumer_heartbeat_interval);
        let heartbeat_interval = if unstarted.is_empty() { interval } else { interval.min(STARTING_INTERVAL) };
        Ok(ShareHeartbeated { epoch: self.epoch, heartbeat_interval, assignment, unstarted })
    }

    /// Checks the request against the group, and changes nothing.
    fn admit(&self, cx: &Cx<'_>, r: &ShareHeartbeat) -> Result<(), Refused> {
        let member = self.members.get(&r.member);
        match member.map(|member| &member.value) {
            None if r.epoch != JOIN_EPOCH => {
                return refuse(ErrorCode::UnknownMember, "the group has no such member: join again with epoch 0");
            }
            None if self.members.len() >= cx.config.members_max => {
                let message = format!("the group has reached its limit of {} members", cx.config.members_max);
                return refuse(ErrorCode::GroupFull, message);
            }
            // The previous epoch is valid too: the response that raised it may have been lost.
            Some(known) if r.epoch > JOIN_EPOCH && r.epoch != known.epoch && r.epoch != known.previous_epoch => {
                let message = format!("the member's epoch is {}, not {}: join again", known.epoch, r.epoch);
                return refuse(ErrorCode::FencedMemberEpoch, message);
            }
            _ => {}
        }
        let (asked, held) = (r.bytes(), member.map_or(0, |member| member.bytes));
        if asked > cx.config.member_bytes_max {
            let message = format!("the subscription is larger than {} bytes", cx.config.member_bytes_max);
            return refuse(ErrorCode::InvalidRequest, message);
        }
        if asked > held && self.member_bytes - held + asked > cx.config.group_bytes_max {
            let message = format!("the group has reached its limit of {} bytes", cx.config.group_bytes_max);
            return refuse(ErrorCode::GroupFull, message);
        }
        Ok(())
    }
}

impl ShareHeartbeat {
    /// Checks the request without its group.
    ///
    /// # Errors
    /// If a field is missing or out of range.
    pub fn validate(&self) -> Result<(), Refused> {
        let problem = if self.group.is_empty() {
            "the group id is empty"
        } else if self.member.is_empty() {
            "the member id is empty"
        } else if self.rack.as_ref().is_some_and(String::is_empty) {
            "the rack id is empty"
        } else if self.epoch < LEAVE_EPOCH {
            "the member epoch is below -1"
        } else if self.epoch == JOIN_EPOCH && self.topics.as_ref().is_none_or(Vec::is_empty) {
            "a joining member must subscribe to a topic"
        } else {
            return Ok(());
        };
        refuse(ErrorCode::InvalidRequest, problem)
    }

    /// About what the member takes when stored.
    pub(crate) fn bytes(&self) -> usize {
        let topics: usize = self.topics.iter().flatten().map(|topic| topic.len() + 2).sum();
        let rack = self.rack.as_ref().map_or(0, String::len);
        topics + rack + self.member.len() + self.client_id.len() + self.client_host.len()
    }
}
