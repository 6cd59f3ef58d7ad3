//! The certificate of a standalone broker: for whatever name it is reached by today.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use anyhow::Result;

use crate::tls::Authority;

const NAME: &str = "gateway";
const ADMIN: &str = "admin";

/// An authority of its own, made at the first start and kept: clients trust it. The certificate is made anew when the
/// broker has another address than before, or when it ends soon.
pub fn certificate(data: &Path, listen: &str, advertised: &[String]) -> Result<()> {
    let folder = data.join("tls");
    let authority = match folder.join("ca.key").exists() {
        true => Authority::open(&folder)?,
        false => Authority::create(&folder, "standalone")?,
    };
    // Who can read its key may do everything, whatever a door asks of others.
    if authority.check(ADMIN, &[]).is_err()
        && let Err(error) = authority.issue("admin", ADMIN, &["localhost".to_owned()], &folder)
    {
        tracing::warn!("{error:#}; no admin certificate was written");
    }
    let names = names(listen, advertised);
    let Err(why) = authority.check(NAME, &names) else { return Ok(()) };
    let there = folder.join(format!("{NAME}.pem")).exists();
    match authority.issue("gateway", NAME, &names, &folder) {
        // The old one may do for most clients: a full disk is no reason to stay away.
        Err(error) if there => tracing::warn!("{error:#}; keeping the current certificate, which is {why:#}"),
        issued => drop(issued?),
    }
    Ok(())
}

fn names(listen: &str, advertised: &[String]) -> Vec<String> {
    let mut names = vec!["localhost".to_owned(), Ipv4Addr::LOCALHOST.to_string(), Ipv6Addr::LOCALHOST.to_string()];
    let listens_on = host(listen);
    match listens_on.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => names.extend(machine()),
        _ => names.push(listens_on.to_owned()),
    }
    names.extend(advertised.iter().map(|address| host(address).to_owned()));
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| !name.is_empty() && seen.insert(name.clone()));
    names
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']))
}

/// By what others may reach this machine. Where the system does not tell, that is nothing.
fn machine() -> Vec<String> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let name = read("/proc/sys/kernel/hostname").trim().to_owned();
    let usual = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    let name = Some(name).filter(|name| name.chars().all(usual));
    name.into_iter().chain(addresses(&read("/proc/net/fib_trie"), &read("/proc/net/if_inet6"))).collect()
}

/// The machine's addresses by Linux's tables: of IPv4 the routes to itself, of IPv6 the interfaces.
fn addresses(routes: &str, interfaces: &str) -> Vec<String> {
    let lines: Vec<&str> = routes.lines().map(str::trim).collect();
    let local = lines.windows(2).filter(|pair| pair[1] == "/32 host LOCAL");
    let old = local.filter_map(|pair| pair[0].trim_start_matches("|-- ").parse().ok()).map(IpAddr::V4);
    let new = interfaces.lines().filter_map(|line| {
        let bits = u128::from_str_radix(line.split_whitespace().next()?, 16).ok()?;
        Some(Ipv6Addr::from_bits(bits)).filter(|address| !address.is_unicast_link_local()).map(IpAddr::V6)
    });
    old.chain(new).filter(|address| !address.is_loopback()).map(|address| address.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs::read;

    use super::*;

    #[test]
    fn another_address_means_another_certificate_of_the_same_authority() {
        let data = tempfile::tempdir().expect("a folder");
        let file = |name: &str| read(data.path().join("tls").join(name)).expect(name);
        let authority = || Authority::open(&data.path().join("tls")).expect("made");
        certificate(data.path(), "127.0.0.1:4433", &[]).expect("made");
        let (ca, first) = (file("ca.pem"), file("gateway.pem"));
        certificate(data.path(), "127.0.0.1:4500", &[]).expect("good");
        assert_eq!(file("gateway.pem"), first, "it is kept as long as it is good");
        certificate(data.path(), "10.1.2.3:4433", &["logs.example.org:4433".to_owned()]).expect("renewed");
        assert_eq!(file("ca.pem"), ca, "clients trust it");
        for name in ["10.1.2.3", "logs.example.org", "localhost", "127.0.0.1", "::1"] {
            authority().check(NAME, &[name.to_owned()]).expect(name);
        }
        assert!(authority().check(NAME, &["10.1.2.4".to_owned()]).is_err());
        // Half a renewal: the key is another one.
        let (_, other) = (authority().issue("gateway", "other", &["localhost".to_owned()], data.path()), "other.key");
        std::fs::copy(data.path().join(other), data.path().join("tls/gateway.key")).expect("copied");
        certificate(data.path(), "10.1.2.3:4433", &[]).expect("renewed");
        authority().check(NAME, &["10.1.2.3".to_owned()]).expect("whole again");
    }

    #[test]
    fn who_listens_everywhere_is_known_by_all_of_its_addresses() {
        let routes = "Local:\n  +-- 10.0.0.0/8 2 0 2\n     |-- 10.0.0.0\n        /8 link UNICAST\n     |-- 10.0.0.5\n        \
                      /32 host LOCAL\n     |-- 127.0.0.1\n        /32 host LOCAL\n";
        let interfaces = "fd000000000000000000000000000002 04 40 00 82 eth0\n\
                          fe8000000000000000fc00fffe000001 04 40 20 80 eth0\n00000000000000000000000000000001 01 80 10 80 lo\n";
        assert_eq!(addresses(routes, interfaces), ["10.0.0.5", "fd00::2"]);
        assert_eq!(addresses("", "nonsense\n"), Vec::<String>::new());
        assert_eq!(names("[::1]:4433", &[]), ["localhost", "127.0.0.1", "::1"]);
    }
}
