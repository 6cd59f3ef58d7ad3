//! What this process takes of its machine, under the names that Prometheus' own clients use.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

/// As it is now. What the system does not tell is left out.
pub fn register(registry: &mut Registry) {
    let (used, seconds) = (clock_gettime(ClockId::ProcessCPUTime), Counter::<f64, AtomicU64>::default());
    seconds.inc_by(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9);
    registry.register("process_cpu_seconds", "CPU time of this process, user and system", seconds);
    let open = std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
    let sizes = [
        ("process_resident_memory_bytes", "Resident memory of this process", resident_bytes()),
        ("process_open_fds", "Open file descriptors", open),
        ("process_max_fds", "Limit on open file descriptors", getrlimit(Resource::Nofile).current),
    ];
    for (name, help, size) in sizes {
        if let Some(size) = size.and_then(|size| i64::try_from(size).ok()) {
            registry.register(name, help, ConstGauge::new(size));
        }
    }
}

fn resident_bytes() -> Option<u64> {
    let pages: u64 = std::fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()?;
    pages.checked_mul(rustix::param::page_size() as u64)
}
