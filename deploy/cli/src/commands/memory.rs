//! The memory of a gateway, for `esker cluster status`.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead, BufReader, Read};

use esker_types::ByteCount;
use esker_types::about::About;
use flate2::read::GzDecoder;
use serde::Serialize;

const METRICS_BYTES_MAX: u64 = 64 << 20;
const PARTS_SHOWN: usize = 3;

#[derive(Debug, Serialize)]
pub struct Memory {
    resident_bytes: u64,
    limit_bytes: u64,
    /// `esker_gateway_accounted_bytes`.
    parts: BTreeMap<String, u64>,
}

impl Memory {
    /// None: the gateway does not know its limit.
    pub fn of(about: &About) -> Option<Self> {
        let limit = about.settings.iter().find(|setting| setting.key == "gateway.memory-limit")?;
        let limit_bytes = limit.value.trim_matches('"').parse::<ByteCount>().ok().filter(|limit| limit.0 > 0)?.0;
        let resident = about.machine.iter().find(|fact| fact.name == "memory of the process")?;
        let resident_bytes = resident.value.strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1 << 10)?;
        let part = |line: String| {
            let (name, rest) =
                line.strip_prefix("esker_gateway_accounted_bytes{")?.split_once("part=\"")?.1.split_once('"')?;
            Some((name.to_owned(), rest.rsplit(' ').next()?.parse().ok()?))
        };
        let lines = BufReader::new(GzDecoder::new(&about.metrics[..]).take(METRICS_BYTES_MAX)).lines();
        Some(Self { resident_bytes, limit_bytes, parts: lines.map_while(Result::ok).filter_map(part).collect() })
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} MiB", self.resident_bytes >> 20, self.limit_bytes >> 20)?;
        let mut parts: Vec<_> =
            self.parts.iter().map(|(name, bytes)| (bytes >> 20, name)).filter(|(mib, _)| *mib > 0).collect();
        parts.sort_unstable();
        parts
            .iter()
            .rev()
            .take(PARTS_SHOWN)
            .try_for_each(|(mib, name)| write!(f, ", {} {mib} MiB", name.escape_debug()))
    }
}
