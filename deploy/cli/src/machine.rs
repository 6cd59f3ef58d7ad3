//! What one wants to know of a machine before anything else, as far as the system tells it.

use esker_types::about::Fact;

/// Cheap enough for a server that is asked.
pub fn facts() -> Vec<Fact> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or_else(|_| String::new(), |cores| cores.to_string());
    told(&cores, read)
}

fn told(cores: &str, read: impl Fn(&str) -> String) -> Vec<Fact> {
    let first = |path: &str| read(path).lines().next().unwrap_or_default().trim().to_owned();
    let after = |path: &str, name: &str| {
        let text = read(path);
        let found = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        found.split_whitespace().collect::<Vec<_>>().join(" ").trim_matches('"').to_owned()
    };
    let kernel = [first("/proc/sys/kernel/osrelease"), std::env::consts::ARCH.to_owned()].join(" ");
    let facts = [
        ("host", first("/proc/sys/kernel/hostname")),
        ("system", after("/etc/os-release", "PRETTY_NAME=")),
        ("kernel", kernel.trim().to_owned()),
        ("cores", cores.to_owned()),
        ("load", first("/proc/loadavg")),
        ("up for seconds", first("/proc/uptime").split('.').next().unwrap_or_default().to_owned()),
        ("memory", after("/proc/meminfo", "MemTotal:")),
        ("memory available", after("/proc/meminfo", "MemAvailable:")),
        ("memory limit of the container", first("/sys/fs/cgroup/memory.max")),
        ("memory of the process", after("/proc/self/status", "VmRSS:")),
        ("threads of the process", after("/proc/self/status", "Threads:")),
        ("open files, soft and hard limit", after("/proc/self/limits", "Max open files")),
    ];
    let known = facts.into_iter().filter(|(_, value)| !value.is_empty());
    known.map(|(name, value)| Fact { name: name.to_owned(), value }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_system_does_not_tell_is_left_out() {
        let read = |path: &str| match path {
            "/proc/meminfo" => "MemTotal:       8000 kB\nMemAvailable:   5000 kB\n".to_owned(),
            "/etc/os-release" => "NAME=x\nPRETTY_NAME=\"Debian GNU/Linux 12\"\n".to_owned(),
            _ => String::new(),
        };
        let told = told("2", read);
        let told: Vec<_> = told.iter().map(|fact| (fact.name.as_str(), fact.value.as_str())).collect();
        let arch = std::env::consts::ARCH;
        let expected = [
            ("system", "Debian GNU/Linux 12"),
            ("kernel", arch),
            ("cores", "2"),
            ("memory", "8000 kB"),
            ("memory available", "5000 kB"),
        ];
        assert_eq!(told, expected);
    }
}
