use esker_wire::batch::Compression;

/// What a topic's settings ask of record batches. Changes while streams are open.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchRules {
    /// `max.message.bytes`.
    pub bytes_max: u32,
    /// The gateway dates records (`message.timestamp.type=LogAppendTime`).
    pub append_time: bool,
    /// Records may be dated so far ahead of our clock (`message.timestamp.after.max.ms`).
    pub ahead_ms_max: i64,
    /// Older records are rejected (`message.timestamp.before.max.ms`).
    pub age_ms_max: Option<i64>,
    /// How batches are compressed (`compression.type`). None: as they are sent.
    pub compression: Option<Compression>,
    /// Each record needs a key (`cleanup.policy=compact`).
    pub keyed: bool,
    /// The timer headers of records must be valid (`esker.forward.to`).
    pub timers: bool,
    /// The topic is deleted and in its grace period.
    pub deleted: bool,
}
