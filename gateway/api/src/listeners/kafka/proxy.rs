//! The PROXY protocol, version 2: a load balancer reports the client's address before the client's first byte.

use std::io::{Error, Result};
use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt};

const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;
const TCP_IPV4: u8 = 0x11;
const TCP_IPV6: u8 = 0x21;
/// Of the addresses and the extensions, which are ignored.
const BODY_MAX: usize = 4 << 10;

/// Reads exactly the header. None: the connection is the balancer's own, such as a health check.
pub async fn client_address(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>> {
    let mut header = [0; 16];
    stream.read_exact(&mut header).await?;
    let [signature @ .., command, family, high, low] = header;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if signature != SIGNATURE || length > BODY_MAX {
        return Err(Error::other(
            "no PROXY protocol v2 header: enable it on the load balancer, or correct proxy-networks",
        ));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    let source = match (command, family) {
        (LOCAL, _) => return Ok(None),
        (PROXY, TCP_IPV4) => source::<4>(&body),
        (PROXY, TCP_IPV6) => source::<16>(&body),
        _ => None,
    };
    source.map(Some).ok_or_else(|| Error::other("the PROXY protocol header has no TCP address"))
}

/// The body begins with both addresses, and then has both ports.
fn source<const N: usize>(body: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let [high, low, _, _] = *body.get(2 * N..)?.first_chunk()?;
    Some(SocketAddr::new(IpAddr::from(*body.first_chunk::<N>()?).to_canonical(), u16::from_be_bytes([high, low])))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn parse(command: u8, family: u8, body: &[u8]) -> Option<String> {
        let bytes = [&SIGNATURE[..], &[command, family], &(body.len() as u16).to_be_bytes(), body, b"next"].concat();
        let mut rest = &bytes[..];
        let address = client_address(&mut rest).await.ok()?;
        assert_eq!(rest, b"next");
        Some(address.map(|address| address.to_string()).unwrap_or_default())
    }

    #[tokio::test]
    async fn the_source_is_read_and_malformed_headers_are_rejected() {
        let ipv4 = [192, 0, 2, 1, 192, 0, 2, 2, 1, 0, 0, 9, 0xea, 0, 0];
        assert_eq!(parse(PROXY, TCP_IPV4, &ipv4).await.as_deref(), Some("192.0.2.1:256"));
        assert_eq!(parse(PROXY, TCP_IPV6, &[0, 1].repeat(18)).await.as_deref(), Some("[1:1:1:1:1:1:1:1]:1"));
        assert_eq!(parse(LOCAL, 0, &[]).await.as_deref(), Some(""));
        for (command, family, body) in [
            (PROXY, TCP_IPV4, &ipv4[..11]),
            (PROXY, TCP_IPV6, &ipv4),
            (0x11, TCP_IPV4, &ipv4),
            (PROXY, 0, &ipv4),
            (LOCAL, 0, &[0; BODY_MAX + 1]),
        ] {
            assert_eq!(parse(command, family, body).await, None);
        }
        assert!(client_address(&mut &b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"[..]).await.is_err());
    }
}
