//! The console's own HTTP server, without a cluster behind it.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use esker_client::{ClientConfig, Trust};
use esker_console::{Console, Door, OpenError};
use rustls::RootCertStore;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Nobody answers on this port, which is none.
const NOBODY: &str = "127.0.0.1:0";

async fn start(tls: Option<(&Path, &Path)>, is_local: bool) -> (SocketAddr, DropGuard) {
    let door = Door::open("127.0.0.1:0", tls).await.expect("it listens");
    let (address, cancel) = (door.address(), CancellationToken::new());
    let console = Console::new(ClientConfig::new([NOBODY], Trust::Insecure), None, is_local).expect("random numbers");
    tokio::spawn(door.serve(console, cancel.clone()));
    (address, cancel.drop_guard())
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, head: &str) -> String {
    stream.write_all(format!("{head}\r\nConnection: close\r\n\r\n").as_bytes()).await.expect("sent");
    let mut answer = Vec::new();
    // Some end a connection without a word.
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

async fn plain(address: SocketAddr, head: &str) -> String {
    ask(TcpStream::connect(address).await.expect("it listens"), head).await
}

#[tokio::test]
async fn without_a_cluster_it_says_so() {
    let (address, _stop) = start(None, true).await;
    let page = plain(address, "GET / HTTP/1.1\r\nHost: localhost").await;
    assert!(page.starts_with("HTTP/1.1 502") && page.contains("The cluster does not respond"), "{page}");
    let told = plain(address, "GET /api/v1/topics HTTP/1.1\r\nHost: localhost").await;
    assert!(told.contains("{\"error\":\"no gateway responds"), "{told}");
    let style = plain(address, "GET /assets/style.css HTTP/1.1\r\nHost: localhost").await;
    assert!(style.starts_with("HTTP/1.1 200") && style.contains("nosniff"), "{style}");
}

#[tokio::test]
async fn strangers_are_refused_before_anybody_is_asked() {
    let (address, _stop) = start(None, true).await;
    for (status, head) in [
        ("421", "GET / HTTP/1.1\r\nHost: esker.example"),
        ("403", "POST /logout HTTP/1.1\r\nHost: localhost"),
        ("403", "POST /logout HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost:1"),
        ("403", "POST /logout HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost"),
        ("403", "POST /api/v1/groups/reset HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost"),
        ("400", "GET / HTTP/9.1\r\nHost: localhost"),
    ] {
        let answer = plain(address, head).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{head}: {answer}");
    }
    let long = "x".repeat(1 << 20);
    let answer = plain(address, &format!("GET /{long} HTTP/1.1\r\nHost: localhost")).await;
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
}

#[tokio::test]
async fn with_a_certificate_it_speaks_tls_alone() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("made");
    let (cert, key) = (folder.path().join("cert.pem"), folder.path().join("key.pem"));
    std::fs::write(&cert, made.cert.pem()).expect("written");
    let no_key = Door::open("127.0.0.1:0", Some((&cert, &key))).await;
    assert!(matches!(no_key, Err(OpenError::Certificate { path, .. }) if path == key));
    std::fs::write(&key, made.signing_key.serialize_pem()).expect("written");
    let (address, _stop) = start(Some((&cert, &key)), false).await;

    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).expect("a certificate");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("TLS").with_root_certificates(roots).with_no_client_auth();
    let stream = TcpStream::connect(address).await.expect("it listens");
    let name = ServerName::try_from("localhost").expect("a name");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.expect("trusted");
    let page = ask(stream, "GET /login HTTP/1.1\r\nHost: esker.example").await;
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("Log in"), "{page}");
    assert!(!plain(address, "GET /login HTTP/1.1\r\nHost: localhost").await.contains("Log in"));
}

#[tokio::test]
async fn passwords_never_pass_in_the_open() {
    let refused = Door::open("0.0.0.0:0", None).await.err().expect("refused before it listens");
    assert!(matches!(refused, OpenError::Open(_)) && refused.to_string().contains("certificate"), "{refused}");
}
