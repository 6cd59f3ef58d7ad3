//! Sizes the gateway's budgets from its memory, cores and disk. A key that the operator has set is never changed.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use esker_gateway::Config;
use esker_types::about::SettingInfo;
use esker_types::units::ByteCount;

const MIB: u64 = 1 << 20;
/// Of both pools together, unless they are configured.
const SSD_MAX: u64 = 16 << 30;
/// The smallest SSD tier that a pool accepts.
const SSD_MIN: u64 = 64 * MIB;
const SSD_DIR: &str = "gateway.objects.cache.ssd-dir";

/// Fills in the sizes that `settings` show as defaults, and updates `settings` with the values in effect.
pub fn apply(config: &mut Config, settings: &mut [SettingInfo]) {
    let found = || memory_limit(|path| std::fs::read_to_string(path).unwrap_or_default());
    if let Some(memory) = Some(config.memory_limit.0).filter(|limit| *limit > 0).or_else(found) {
        config.memory_limit = ByteCount((memory / MIB).clamp(128, 1 << 30) * MIB);
        let limit = config.memory_limit.0;
        set(settings, "gateway.memory-limit", &mut config.memory_limit, limit);
        esker_runtime::memory::set_limit(limit);
        size_memory(config, settings, limit);
        size_concurrency(config, settings, limit, tokio::runtime::Handle::current().metrics().num_workers() as u64);
    }
    if let Some(disk) = Disk::of(&config.objects.cache.ssd_dir) {
        size_ssd(config, settings, disk);
    }
    tracing::info!(
        memory_limit = %config.memory_limit,
        tail_cache = %config.tail_cache,
        read_ahead = %config.objects.cache.scan.read_ahead_total,
        appends = %config.append.total_inflight,
        offload_concurrency = config.objects.concurrency,
        bookie_connections = config.append.bookie_connections,
        "sized the gateway"
    );
}

/// Puts the SSD cache into `dir` unless `ssd-dir` is set. A bucket in a local directory needs no second copy on the same machine.
pub fn default_ssd_dir(config: &mut Config, settings: &mut [SettingInfo], dir: &Path) {
    let is_remote = !config.objects.url.is_empty() && !config.objects.url.starts_with("file:");
    if let Some(setting) = unset(settings, SSD_DIR).filter(|_| is_remote) {
        setting.value = toml::Value::from(dir.display().to_string()).to_string();
        config.objects.cache.ssd_dir = dir.to_owned();
    }
}

/// With 4 GiB of memory these are the static defaults.
fn size_memory(config: &mut Config, settings: &mut [SettingInfo], memory: u64) {
    let part = |divisor: u64, min_mib: u64, max_mib: u64| (memory / divisor / MIB).clamp(min_mib, max_mib) * MIB;
    set(settings, "gateway.tail-cache", &mut config.tail_cache, part(16, 32, u64::MAX));
    let cache = &mut config.objects.cache;
    set(settings, "gateway.objects.cache.index-memory", &mut cache.index_memory, part(128, 8, u64::MAX));
    set(settings, "gateway.objects.cache.tail.memory", &mut cache.tail.memory, part(32, 8, u64::MAX));
    let scan = &mut cache.scan;
    set(settings, "gateway.objects.cache.scan.memory", &mut scan.memory, part(64, 8, u64::MAX));
    set(settings, "gateway.objects.cache.scan.write-queue", &mut scan.write_queue, part(128, 16, 128));
    let total = part(16, 32, u64::MAX).max(scan.read_ahead.0);
    set(settings, "gateway.objects.cache.scan.read-ahead-total", &mut scan.read_ahead_total, total);
    let in_flight = part(64, 64, 4_096).max(scan.read_ahead.0);
    set(settings, "gateway.objects.cache.scan.fetch-bytes", &mut scan.fetch_bytes, in_flight);
    // A `scan` table that is given in part has the other pool's defaults.
    let one = part(128, 32, 256).min(scan.fetch_bytes.0).min(scan.read_ahead_total.0);
    set(settings, "gateway.objects.cache.scan.read-ahead", &mut scan.read_ahead, one);
    set(settings, "gateway.objects.clean-memory", &mut config.objects.clean_memory, part(32, 16, 4_096));
    set(settings, "gateway.read.subscriptions-total", &mut config.read.subscriptions_total, part(32, 16, 16_384));
    set(settings, "gateway.quic.send-window", &mut config.quic.send_window, part(256, 4, 16));
    let (append, kafka, buffer) = (&mut config.append, &mut config.kafka, part(16, 32, 16_384));
    set(settings, "gateway.append.total-inflight", &mut append.total_inflight, buffer.max(append.partition_inflight.0));
    set(settings, "gateway.kafka.total-inflight", &mut kafka.total_inflight, buffer.max(kafka.request_bytes_max.0));
    set(settings, "gateway.kafka.total-decoded", &mut kafka.total_decoded, buffer);
    set(settings, "gateway.kafka.fetch-total", &mut kafka.fetch_total, buffer.max(kafka.fetch_bytes_max.0));
    set(settings, "gateway.kafka.fetch-sessions-total", &mut kafka.fetch_sessions_total, buffer / 2);
}

/// With 4 GiB of memory and up to four cores these are the static defaults.
fn size_concurrency(config: &mut Config, settings: &mut [SettingInfo], memory: u64, cores: u64) {
    let mut set = |key: &str, field: &mut u32, count: u64| {
        if let Some(setting) = unset(settings, key) {
            *field = u32::try_from(count).unwrap_or(u32::MAX);
            setting.value = field.to_string();
        }
        u64::from(*field).max(1)
    };
    set("gateway.append.bookie-connections", &mut config.append.bookie_connections, (cores / 3).clamp(1, 16));
    set("gateway.read.concurrency", &mut config.read.concurrency, (8 * cores).clamp(64, 1_024));
    let uploads = (memory / (768 * MIB)).clamp(2, cores.clamp(4, 64));
    let uploads = set("gateway.objects.concurrency", &mut config.objects.concurrency, uploads);
    let store = &mut config.objects.cache.store;
    let parts = (memory / 32 / uploads / store.part_bytes.0.max(1)).clamp(4, 16);
    let parts = set("gateway.objects.cache.store.parts-in-flight", &mut store.parts_in_flight, parts);
    set(
        "gateway.objects.cache.store.offload-requests",
        &mut store.offload_requests,
        (uploads * parts).clamp(16, 1_024),
    );
    set("gateway.objects.cache.store.replay-requests", &mut store.replay_requests, (16 * cores).clamp(64, 1_024));
}

/// The disk is often shared with a bookie or the operating system, so the default takes little of it.
fn size_ssd(config: &mut Config, settings: &mut [SettingInfo], disk: Disk) {
    let total = (disk.size / 10).min(disk.available / 4).min(SSD_MAX);
    let (tail, scan) = match total / SSD_MIN {
        0 | 1 => (0, 0),
        units => ((units / 8).max(1), units - (units / 8).max(1)),
    };
    let cache = &mut config.objects.cache;
    set(settings, "gateway.objects.cache.tail.ssd", &mut cache.tail.ssd, tail * SSD_MIN);
    set(settings, "gateway.objects.cache.scan.ssd", &mut cache.scan.ssd, scan * SSD_MIN);
}

fn unset<'a>(settings: &'a mut [SettingInfo], key: &str) -> Option<&'a mut SettingInfo> {
    settings.iter_mut().find(|setting| setting.key == key && setting.source == "default")
}

fn set(settings: &mut [SettingInfo], key: &str, field: &mut ByteCount, bytes: u64) {
    if let Some(setting) = unset(settings, key) {
        *field = ByteCount(bytes);
        setting.value = format!("\"{field}\"");
    }
}

/// The smallest of the machine's memory and the limits of the process's cgroup and its ancestors (v1 and v2).
fn memory_limit(read: impl Fn(&Path) -> String) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo"));
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next());
    let mut limits = Vec::from_iter(total.and_then(|kib| kib.parse::<u64>().ok()?.checked_mul(1 << 10)));
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let (root, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, controllers, group] if controllers.split(',').any(|controller| controller == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..], group)
            }
            _ => continue,
        };
        // In a container the group's path can be missing below the mount point, whose own files then hold the limit.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let dir = Path::new(root).join(group);
            limits.extend(files.iter().filter_map(|file| read(&dir.join(file)).trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

/// The file system of the SSD cache, in bytes.
#[derive(Clone, Copy)]
struct Disk {
    size: u64,
    /// Includes what the cache holds already: otherwise it would shrink at every restart.
    available: u64,
}

impl Disk {
    fn of(dir: &Path) -> Option<Self> {
        // An empty path is an error here.
        let dir = std::path::absolute(dir).ok()?;
        let stat = dir.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok())?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Some(Self { size: bytes(stat.f_blocks), available: bytes(stat.f_bavail).saturating_add(allocated(&dir, 2)) })
    }
}

/// The disk space of the files up to `depth` directories below `dir`.
fn allocated(dir: &Path, depth: u32) -> u64 {
    let of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() && depth > 0 => allocated(&entry.path(), depth - 1),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::files::StandaloneFile;
    use esker_cli::config::{Layers, in_force, load};

    const GIB: u64 = 1 << 30;

    fn configured(sets: &[&str]) -> (Config, Vec<SettingInfo>) {
        let layers = Layers { sets: sets.iter().map(|set| format!("gateway.{set}")).collect(), ..Layers::default() };
        let file: StandaloneFile = load(&layers).expect("valid");
        let settings = in_force(&layers, &file).expect("listed");
        (file.gateway, settings)
    }

    #[test]
    fn the_smallest_limit_on_the_way_to_the_root_counts() {
        let limit = |cgroup: &str, files: &[(&str, &str)]| {
            let common = [("/proc/meminfo", "MemTotal:  8388608 kB\n"), ("/proc/self/cgroup", cgroup)];
            let find = |path: &Path| common.iter().chain(files).find(|(name, _)| Path::new(name) == path).copied();
            memory_limit(|path| find(path).map_or_else(String::new, |(_, text)| text.to_owned()))
        };
        assert_eq!(limit("0::/\n", &[("/sys/fs/cgroup/memory.max", "max\n")]), Some(8 * GIB));
        assert_eq!(limit("0::/\n", &[("/sys/fs/cgroup/memory.max", "1024\n")]), Some(1_024));
        let nested = [("/sys/fs/cgroup/a/b/memory.max", "9000"), ("/sys/fs/cgroup/a/memory.high", "5000")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(5_000));
        let v1 = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/docker/abc\n", &v1), Some(7_000));
        assert_eq!(memory_limit(|_| String::new()), None);
    }

    #[test]
    fn memory_scales_every_size_that_is_not_set() {
        let (mut config, mut settings) = configured(&[]);
        let defaults = config.clone();
        size_memory(&mut config, &mut settings, 4 * GIB);
        size_concurrency(&mut config, &mut settings, 4 * GIB, 2);
        assert_eq!(config, defaults);
        config.kafka.listen = "127.0.0.1:0".to_owned();
        for (memory, cores) in [(0, 1), (512 * MIB, 64), (u64::MAX, 1_024), (128 * GIB, 32)] {
            size_memory(&mut config, &mut settings, memory);
            size_concurrency(&mut config, &mut settings, memory, cores);
            assert_eq!(config.validate(), Ok(()), "{memory} bytes");
        }
        assert_eq!(
            (config.tail_cache.0, config.objects.concurrency, config.append.bookie_connections),
            (8 * GIB, 32, 10)
        );

        let (mut config, mut settings) = configured(&["objects.cache.scan.memory=64MiB"]);
        size_memory(&mut config, &mut settings, GIB);
        size_concurrency(&mut config, &mut settings, GIB, 16);
        let cache = &config.objects.cache;
        let sizes = [config.tail_cache, cache.tail.memory, cache.scan.memory, cache.scan.read_ahead_total];
        assert_eq!((sizes, config.objects.concurrency), ([64, 32, 64, 64].map(ByteCount::mib), 2));
        assert!(settings.iter().any(|setting| setting.key == "gateway.tail-cache" && setting.value == "\"64MiB\""));
    }

    #[test]
    fn the_ssd_cache_is_on_for_a_remote_bucket_and_leaves_most_of_the_disk() {
        let sized = |sets: &[&str], size: u64, available: u64| {
            let (mut config, mut settings) = configured(sets);
            default_ssd_dir(&mut config, &mut settings, Path::new("/data/cache"));
            if !config.objects.cache.ssd_dir.as_os_str().is_empty() {
                size_ssd(&mut config, &mut settings, Disk { size, available });
            }
            assert_eq!(config.validate(), Ok(()));
            [config.objects.cache.tail.ssd.0 / MIB, config.objects.cache.scan.ssd.0 / MIB]
        };
        let url = "objects.url=s3://bucket/prefix";
        assert_eq!(sized(&[url], 1_000 * GIB, 900 * GIB), [2_048, 14_336]);
        assert_eq!(sized(&[url], 10 * GIB, 9 * GIB), [128, 896]);
        assert_eq!(sized(&[url], 1_000 * GIB, GIB), [64, 192]);
        assert_eq!(sized(&[url], 1_000 * GIB, 300 * MIB), [0, 0]);
        assert_eq!(sized(&[url, "objects.cache.scan.ssd=0"], 10 * GIB, 9 * GIB), [128, 0]);
        assert_eq!(sized(&[url, "objects.cache.ssd-dir=\"\""], 10 * GIB, 9 * GIB), [0, 0]);
        assert_eq!(sized(&["objects.url=file:///bucket"], 10 * GIB, 9 * GIB), [0, 0]);
        assert!(Disk::of(Path::new("")).is_none() && Disk::of(Path::new("not/yet/there")).is_some());
    }
}
