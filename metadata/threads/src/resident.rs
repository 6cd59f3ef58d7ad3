//! The memory of this process.

/// Resident anonymous memory, which the kernel cannot reclaim without swap. None: the system does not report it.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1 << 10)
}
