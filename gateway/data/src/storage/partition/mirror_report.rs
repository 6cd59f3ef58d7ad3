use esker_types::{Offset, Time};
use esker_wire::native::MirrorAppend;

/// Characters of a reason that are kept.
const REASON_MAX: usize = 500;

/// What the mirror last reported to this leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorReport {
    /// When the last request arrived.
    pub heard: Time,
    /// The source's high watermark, and when it was reported.
    pub source_end: Option<(Offset, Time)>,
    /// Empty: the mirror is copying.
    pub stopped: String,
}

impl MirrorReport {
    pub fn update(report: &mut Option<Box<Self>>, now: Time, request: &MirrorAppend) {
        let report = report.get_or_insert_default();
        report.heard = now;
        report.source_end = request.source_end.map(|end| (end, now)).or(report.source_end);
        // The text is shown in terminals and logs.
        report.stopped =
            request.stopped.chars().take(REASON_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
    }
}
