//! The two text formats of `/metrics`.
//!
//! The registry writes OpenMetrics, and repeats a metric's header for each bookie of a standalone process. Both formats
//! require all samples of a metric under one header. Sample lines are the same in both.

use std::collections::HashMap;
use std::fmt::Write;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    OpenMetrics,
    /// Version 0.0.4, which `promtool` and older scrapers read.
    Prometheus,
}

impl Format {
    /// The format for a request's `Accept` header.
    pub fn accepted(accept: &str) -> Self {
        if accept.contains("application/openmetrics-text") { Self::OpenMetrics } else { Self::Prometheus }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts the registry's output to this format.
    pub fn render(self, encoded: &str) -> String {
        let mut text = String::with_capacity(encoded.len());
        for Family { name, help, kind, unit, samples } in families(encoded) {
            // In the Prometheus format the header names the samples, and there is no info type.
            let (suffix, kind) = match (self, kind) {
                (Self::Prometheus, "counter") => ("_total", kind),
                (Self::Prometheus, "info") => ("_info", "gauge"),
                _ => ("", kind),
            };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}");
            if self == Self::OpenMetrics && !unit.is_empty() {
                let _ = writeln!(text, "# UNIT {name} {unit}");
            }
            text.extend(samples.into_iter().flat_map(|sample| [sample, "\n"]));
        }
        // A comment in the Prometheus format.
        text + "# EOF\n"
    }
}

#[derive(Default)]
struct Family<'a> {
    name: &'a str,
    help: &'a str,
    kind: &'a str,
    unit: &'a str,
    samples: Vec<&'a str>,
}

/// The metrics in order of first appearance, each with all its samples.
fn families(encoded: &str) -> Vec<Family<'_>> {
    let (mut families, mut indexes, mut current) = (Vec::<Family<'_>>::new(), HashMap::new(), 0);
    for line in encoded.lines() {
        let Some(header) = line.strip_prefix("# ") else {
            if let Some(family) = families.get_mut(current) {
                family.samples.push(line);
            }
            continue;
        };
        let mut words = header.splitn(3, ' ');
        let (Some(keyword), Some(name), Some(value)) = (words.next(), words.next(), words.next()) else { continue };
        current = *indexes.entry(name).or_insert_with(|| {
            families.push(Family { name, ..Family::default() });
            families.len() - 1
        });
        match keyword {
            "HELP" => families[current].help = value,
            "TYPE" => families[current].kind = value,
            _ => families[current].unit = value,
        }
    }
    families
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::info::Info;
    use prometheus_client::registry::{Registry, Unit};

    use super::*;

    #[test]
    fn a_metric_of_several_bookies_has_one_header_in_each_format() {
        let mut registry = Registry::default();
        for name in ["a", "b"] {
            let bookie = registry.sub_registry_with_label(("bookie".into(), name.into()));
            bookie.register_with_unit("read", "Bytes read", Unit::Bytes, Counter::<u64>::default());
            bookie.register("build", "Version", Info::new(vec![("version", "1")]));
        }
        let mut encoded = String::new();
        prometheus_client::encoding::text::encode(&mut encoded, &registry).expect("encodes");
        let reads = "read_bytes_total{bookie=\"a\"} 0\nread_bytes_total{bookie=\"b\"} 0\n";
        let builds = "build_info{bookie=\"a\",version=\"1\"} 1\nbuild_info{bookie=\"b\",version=\"1\"} 1\n";
        assert_eq!(
            Format::accepted("*/*").render(&encoded),
            format!(
                "# HELP read_bytes_total Bytes read.\n# TYPE read_bytes_total counter\n{reads}\
                 # HELP build_info Version.\n# TYPE build_info gauge\n{builds}# EOF\n"
            )
        );
        assert_eq!(
            Format::accepted("application/openmetrics-text;version=1.0.0,text/plain;q=0.5").render(&encoded),
            format!(
                "# HELP read_bytes Bytes read.\n# TYPE read_bytes counter\n# UNIT read_bytes bytes\n{reads}\
                 # HELP build Version.\n# TYPE build info\n{builds}# EOF\n"
            )
        );
    }
}
