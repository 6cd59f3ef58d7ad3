//! Addresses that a node gives to clients and other nodes. One that nobody can dial is rejected when the configuration is read.

use std::net::IpAddr;

/// Checks the `host:port` in the configuration key `key`.
///
/// # Errors
/// What is wrong, and what to write instead.
pub fn check_advertised(key: &str, address: &str) -> Result<(), String> {
    fault(address).map_or(Ok(()), |why| Err(format!("{key} is {address:?}: {why}")))
}

fn fault(address: &str) -> Option<&'static str> {
    if address.contains("://") {
        return Some("write host:port without a protocol or listener name");
    }
    if address.contains(',') {
        return Some("write one host:port, not a list separated by commas");
    }
    if address.contains(['$', '{', '}']) {
        return Some("variables are not expanded; write the host name or address itself");
    }
    if address.contains(char::is_whitespace) {
        return Some("remove the white space");
    }
    let has_port = |(_, port): &(&str, &str)| port.parse::<u16>().is_ok_and(|port| port > 0);
    let Some((host, _)) = address.rsplit_once(':').filter(has_port) else {
        return Some("write host:port, with a port from 1 to 65535");
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let without_scope = host.split_once('%').map_or(host, |(ip, _)| ip);
    let is_name = (1..=255).contains(&host.len()) && host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
    match without_scope.parse::<IpAddr>() {
        Ok(ip) if ip.to_canonical().is_unspecified() => {
            Some("a wildcard address can be listened on but not connected to; write this machine's name or address")
        }
        Err(_) if !is_name => Some("write a host name or an IP address before the port"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_can_be_dialled_are_accepted() {
        for address in ["localhost:9094", "127.0.0.1:1", "[::1]:9094", "[fe80::1%eth0]:1", "esker_1.svc.local.:65535"] {
            assert_eq!(check_advertised("key", address), Ok(()));
        }
    }

    #[test]
    fn others_are_rejected_with_the_cause() {
        let wrong = [
            ("0.0.0.0:9094", "wildcard"),
            ("[::]:9094", "wildcard"),
            ("PLAINTEXT://localhost:9094", "protocol"),
            ("a:9094,b:9095", "commas"),
            (" localhost:9094", "white space"),
            ("${POD_IP}:9094", "variables"),
            ("localhost", "port"),
            ("localhost:0", "port"),
            (":9094", "host name"),
            ("a/b:9094", "host name"),
        ];
        for (address, cause) in wrong {
            let error = check_advertised("kafka.advertised", address).expect_err(address);
            assert!(error.starts_with("kafka.advertised is") && error.contains(cause), "{error}");
        }
    }
}
