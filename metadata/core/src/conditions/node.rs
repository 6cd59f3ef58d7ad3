//! What every process tells of itself, whatever its role.

use std::time::Duration;

use esker_types::Severity;
use esker_types::condition::Spoken;

use super::{Code, Finding};

/// No leader with a majority behind it for so long: three leases, as they are by default.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const DAY: i64 = 86_400;
/// Days before its end: time to plan a restart, and time that is running out.
const CERTIFICATE_WARNS: i64 = 21;
const CERTIFICATE_PAGES: i64 = 3;

/// `silence` is the time since a leader of the metadata quorum with a majority behind it was heard of.
pub fn quorum(silence: Duration) -> Option<Finding> {
    let what = "no metadata node can reach a majority of the voters";
    (silence >= SILENCE_MAX).then(|| Finding::new(Code::QuorumLost, "metadata", what))
}

/// `files` are the certificate and CA files of `node`, each with the seconds until it expires. The finding names all that
/// expire soon, the first to expire first.
pub fn certificates(node: &str, mut files: Vec<(String, i64)>) -> Option<Finding> {
    files.retain(|(_, seconds)| *seconds <= CERTIFICATE_WARNS * DAY);
    files.sort_by_key(|(_, seconds)| *seconds);
    let severity = if files.first()?.1 <= CERTIFICATE_PAGES * DAY { Severity::Page } else { Severity::Warn };
    let parts = files.iter().map(|(file, seconds)| match u64::try_from(*seconds) {
        Ok(left @ 1..) => format!("{file} of {node} expires in {}", Spoken(Duration::from_secs(left))),
        _ => format!("{file} of {node} has expired"),
    });
    Some(Finding::new(Code::Certificate, node, parts.collect::<Vec<_>>().join("; ")).severity(severity))
}

/// `cause` is the error of the last attempt of `node` to obtain credentials for the bucket.
pub fn credentials_stale(node: &str, cause: &str) -> Finding {
    Finding::new(Code::CredentialsStale, node, format!("the credential refresh of {node} fails: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_warns_three_weeks_before_its_end_and_pages_three_days() {
        let both = |days: i64, ca: i64| {
            let files = vec![("b1.pem".to_owned(), days * DAY), ("ca.pem".to_owned(), ca * DAY)];
            certificates("b1", files).map(|finding| (finding.severity, finding.what))
        };
        let what = "ca.pem of b1 expires in 2 days; b1.pem of b1 expires in 9 days";
        assert_eq!(both(9, 2), Some((Severity::Page, what.to_owned())));
        let told = |days: i64| both(days, 365);
        assert_eq!(told(22), None);
        assert_eq!(told(21), Some((Severity::Warn, "b1.pem of b1 expires in 21 days".to_owned())));
        assert_eq!(told(3), Some((Severity::Page, "b1.pem of b1 expires in 3 days".to_owned())));
        assert_eq!(told(-1), Some((Severity::Page, "b1.pem of b1 has expired".to_owned())));
    }

    #[test]
    fn an_election_is_no_loss_of_the_quorum() {
        assert_eq!(quorum(Duration::from_millis(2_999)), None);
        assert_eq!(quorum(SILENCE_MAX).map(|finding| finding.code), Some(Code::QuorumLost));
    }
}
