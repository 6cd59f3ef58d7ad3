use esker_types::{ErrorCode, Time};

use super::api::{Commit, Described, Join, Refused, Request, Response};
use super::classic::{CONSUMERS, Classic};
use super::consumer::Consumer;
use super::offsets::Offsets;
use super::out::{Cx, Out};
use super::share::Share;
use crate::machine::Ticket;

/// One group: its members by one protocol or the other, and the offsets that it committed.
#[derive(Debug)]
pub struct Group {
    pub name: String,
    pub kind: Kind,
    pub offsets: Offsets,
    /// When the coordinator looks at it next, if nothing happens before.
    pub armed: Option<Time>,
    /// Orders the copies of mirrored offsets. Not stored.
    pub mirror_version: Option<u64>,
}

#[derive(Debug)]
pub enum Kind {
    Classic(Classic),
    Consumer(Consumer),
    Share(Share),
}

impl Group {
    pub fn new(name: &str, wall: i64) -> Self {
        Self {
            name: name.to_owned(),
            kind: Kind::Classic(Classic::new(name, wall)),
            offsets: Offsets::default(),
            armed: None,
            mirror_version: None,
        }
    }

    /// Encoded size of all that is stored of it.
    pub fn bytes(&self) -> usize {
        let members = match &self.kind {
            Kind::Classic(classic) => classic.bytes(),
            Kind::Consumer(consumer) => consumer.bytes(),
            Kind::Share(share) => share.bytes(),
        };
        self.name.len() + members + self.offsets.bytes
    }

    pub fn is_void(&self) -> bool {
        let members = match &self.kind {
            Kind::Classic(classic) => classic.is_void(),
            Kind::Consumer(consumer) => consumer.is_void(),
            Kind::Share(share) => share.is_void(),
        };
        members && self.offsets.is_empty()
    }

    /// No members.
    pub fn is_empty(&self) -> bool {
        match &self.kind {
            Kind::Classic(classic) => classic.is_empty(),
            Kind::Consumer(consumer) => consumer.members.is_empty(),
            Kind::Share(share) => share.member_count() == 0,
        }
    }

    pub fn state(&self) -> &'static str {
        match &self.kind {
            Kind::Classic(classic) => classic.state(),
            Kind::Consumer(consumer) => consumer.state(),
            Kind::Share(share) => share.state(),
        }
    }

    pub fn subscribes(&self, topic: &str) -> bool {
        match &self.kind {
            Kind::Classic(classic) => classic.subscribes(topic),
            Kind::Consumer(consumer) => consumer.subscribes(topic),
            Kind::Share(_) => false,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        match &self.kind {
            Kind::Classic(classic) => classic.deadline(),
            Kind::Consumer(consumer) => consumer.deadline(),
            Kind::Share(share) => share.deadline(),
        }
    }

    pub fn start(&mut self, now: Time, config: &super::Config) {
        match &mut self.kind {
            Kind::Classic(classic) => classic.start(now, config),
            Kind::Consumer(consumer) => consumer.start(now, config),
            Kind::Share(share) => share.start(now, config),
        }
    }

    pub fn tick(&mut self, cx: &mut Cx<'_>) {
        match &mut self.kind {
            Kind::Classic(classic) => classic.tick(cx),
            Kind::Consumer(consumer) => consumer.tick(cx),
            Kind::Share(share) => share.tick(cx),
        }
        self.maybe_downgrade(cx);
        self.store(cx.out);
    }

    fn store(&mut self, out: &mut Out) {
        match &mut self.kind {
            Kind::Classic(classic) => classic.store(out),
            Kind::Consumer(consumer) => consumer.store(out),
            Kind::Share(share) => share.store(out),
        }
    }

    /// Deletes what the log has of the members.
    pub fn forget_members(&mut self, out: &mut Out) {
        match &mut self.kind {
            Kind::Classic(classic) if classic.stored => {
                let key = super::Key::Classic { group: self.name.clone() };
                out.put::<super::record::ClassicValue>(&key, None);
            }
            Kind::Classic(_) => {}
            Kind::Consumer(consumer) => consumer.forget(out),
            Kind::Share(share) => share.forget(out),
        }
    }

    pub fn handle(&mut self, cx: &mut Cx<'_>, ticket: Ticket, request: Request) {
        match request {
            Request::Join(r) => self.join(cx, ticket, r),
            Request::Sync(r) => match &mut self.kind {
                Kind::Classic(classic) => classic.sync(cx, ticket, r),
                Kind::Consumer(consumer) => {
                    let synced = consumer.sync(cx, &r);
                    cx.answer(ticket, Response::Sync(synced));
                }
                Kind::Share(_) => cx.answer(ticket, Response::Sync(Err(ErrorCode::UnknownMember))),
            },
            Request::ConsumerHeartbeat(r) => {
                let result = self.consumer_heartbeat(cx, &r);
                cx.answer(ticket, Response::ConsumerHeartbeat(result));
            }
            other => {
                let response = self.answer(cx, other);
                cx.answer(ticket, response);
            }
        }
        self.maybe_downgrade(cx);
        self.store(cx.out);
    }

    fn join(&mut self, cx: &mut Cx<'_>, ticket: Ticket, r: Join) {
        match &mut self.kind {
            Kind::Classic(classic) => classic.join(cx, ticket, r),
            // An empty group becomes one of the other kind.
            Kind::Consumer(consumer) if consumer.members.is_empty() => {
                self.forget_members(cx.out);
                let mut classic = Classic::new(&self.name, cx.wall);
                classic.join(cx, ticket, r);
                self.kind = Kind::Classic(classic);
            }
            Kind::Consumer(consumer) if cx.topics.protocols_mix() => {
                let joined = consumer.join(cx, &r);
                cx.answer(ticket, Response::Join(joined));
            }
            Kind::Consumer(_) | Kind::Share(_) => {
                cx.answer(ticket, Request::Join(r).refuse(ErrorCode::InconsistentGroupProtocol));
            }
        }
    }

    /// Requests that are answered at once.
    fn answer(&mut self, cx: &mut Cx<'_>, request: Request) -> Response {
        match request {
            Request::Heartbeat(r) => Response::Heartbeat(match &mut self.kind {
                Kind::Classic(classic) => classic.heartbeat(cx, &r.who, r.generation),
                Kind::Consumer(consumer) => consumer.classic_heartbeat(cx, &r.who, r.generation),
                Kind::Share(_) => Err(ErrorCode::UnknownMember),
            }),
            Request::Leave(r) => Response::Leave(Ok(match &mut self.kind {
                Kind::Classic(classic) => classic.leave(cx, &r.members),
                Kind::Consumer(consumer) => consumer.classic_leave(cx, &r.members),
                Kind::Share(_) => vec![Err(ErrorCode::UnknownMember); r.members.len()],
            })),
            Request::Commit(r) => Response::Commit(match self.check_commit(cx, &r) {
                Ok(()) => self.offsets.commit(cx, &self.name, &r),
                Err(code) => vec![Err(code); r.offsets.len()],
            }),
            Request::MirrorOffsets(r, version) => self.mirror_offsets(cx, &r, version),
            Request::Fetch(r) => {
                let allowed = match (&self.kind, &r.member) {
                    (Kind::Consumer(consumer), Some((member, epoch))) => consumer.check_fetch(member, *epoch),
                    _ => Ok(()),
                };
                let fetched = allowed.map(|()| self.offsets.fetch(cx.topics, r.partitions.as_deref(), r.trashed));
                Response::Fetch(fetched)
            }
            Request::Describe { group } => Response::Describe(match &self.kind {
                Kind::Classic(classic) => classic.describe(),
                // This request knows classic groups only.
                Kind::Consumer(_) | Kind::Share(_) => Described::failed(&group, None),
            }),
            Request::ConsumerDescribe { .. } => Response::ConsumerDescribe(match &self.kind {
                Kind::Consumer(consumer) => Ok(consumer.describe(cx.topics)),
                Kind::Classic(_) | Kind::Share(_) => Err(ErrorCode::UnknownGroup),
            }),
            Request::ShareHeartbeat(r) => Response::ShareHeartbeat(match self.share(cx) {
                Some(share) => share.heartbeat(cx, &r),
                None => {
                    let message = format!("group {:?} is not a share group: use another group id", r.group);
                    Err(Refused { code: ErrorCode::UnknownGroup, message })
                }
            }),
            Request::ShareDescribe { create, .. } => Response::ConsumerDescribe(match self.share(cx) {
                Some(share) => {
                    if create && share.is_void() {
                        share.bump(cx);
                    }
                    Ok(share.describe())
                }
                None => Err(ErrorCode::UnknownGroup),
            }),
            Request::DeleteOffsets { .. } if matches!(self.kind, Kind::Share(_)) => {
                request.refuse(ErrorCode::UnknownGroup)
            }
            Request::Delete { .. } => Response::Delete(self.delete(cx)),
            Request::DeleteOffsets { partitions, .. } => Response::DeleteOffsets(self.delete_offsets(cx, &partitions)),
            Request::List(_)
            | Request::Join(_)
            | Request::Sync(_)
            | Request::ConsumerHeartbeat(_)
            | Request::Pend(_)
            | Request::End(_) => request.refuse(ErrorCode::Internal),
        }
    }

    /// The group as a share group. An id that holds nothing yet becomes one.
    fn share(&mut self, cx: &Cx<'_>) -> Option<&mut Share> {
        if self.is_void() {
            self.kind = Kind::Share(Share::new(&self.name, cx.wall));
        }
        match &mut self.kind {
            Kind::Share(share) => Some(share),
            Kind::Classic(_) | Kind::Consumer(_) => None,
        }
    }

    /// Whether whoever it is may commit offsets of the group.
    pub fn check_commit(&mut self, cx: &mut Cx<'_>, r: &Commit) -> Result<(), ErrorCode> {
        match &mut self.kind {
            Kind::Classic(classic) => classic.check_commit(cx, &r.who, r.generation),
            Kind::Consumer(consumer) => consumer.check_commit(cx.topics, r),
            Kind::Share(_) => Err(ErrorCode::UnknownGroup),
        }
    }

    fn consumer_heartbeat(
        &mut self,
        cx: &mut Cx<'_>,
        r: &super::ConsumerHeartbeat,
    ) -> Result<super::ConsumerHeartbeated, Refused> {
        match &mut self.kind {
            Kind::Consumer(consumer) => consumer.heartbeat(cx, r),
            Kind::Share(_) => {
                let message = format!("group {:?} is a share group: use another group id", r.group);
                Err(Refused { code: ErrorCode::UnknownGroup, message })
            }
            Kind::Classic(_) if r.epoch == super::JOIN_EPOCH => self.upgrade(cx, r),
            // The others went on without it: it may join again, which clients do when they hear this.
            Kind::Classic(classic) if classic.protocol_type == CONSUMERS && cx.topics.protocols_mix() => {
                let message = "the group has no such member: join again with epoch 0".to_owned();
                Err(Refused { code: ErrorCode::UnknownMember, message })
            }
            Kind::Classic(_) => {
                let message = format!("group {:?} is used by members of the classic protocol", r.group);
                Err(Refused { code: ErrorCode::UnknownGroup, message })
            }
        }
    }
}
