use super::*;

const JAVA: &str = r#"# The production cluster
bootstrap.servers = SASL_SSL://kafka-1:9093, \
    kafka-2\:9093
security.protocol: SASL_SSL
! another comment
sasl.mechanism SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="Zo\u00eb" \
    password="p=a;s\\"s #\\\\";
ssl.truststore.type=PEM
ssl.truststore.location=C\:\\kafka\\ca.pem
ssl.endpoint.identification.algorithm=
acks=all
"#;

fn load_bytes(name: &str, bytes: &[u8], overrides: &[&str]) -> Result<Config, String> {
    let directory = tempfile::tempdir().expect("created");
    std::fs::write(directory.path().join("password.txt"), "secret\r\n").expect("written");
    std::fs::write(directory.path().join("client.properties"), JAVA).expect("written");
    let path = directory.path().join(name);
    std::fs::write(&path, bytes).expect("written");
    load(&path, &overrides.iter().map(|pair| (*pair).to_owned()).collect::<Vec<_>>())
}

fn secret(text: &str) -> Secret {
    Secret(text.to_owned())
}

#[test]
fn a_java_configuration_is_read_as_editors_save_it() {
    let expected = Endpoint {
        servers: vec!["kafka-1:9093".to_owned(), "kafka-2:9093".to_owned()],
        tls: Some(Tls { ca: Some(Pem::File("C:\\kafka\\ca.pem".into())), identity: None, verify_hostname: false }),
        sasl: Some(Sasl::Scram { digest: Digest::Sha512, user: "Zoë".to_owned(), password: secret("p=a;s\"s #\\") }),
    };
    let (crlf, unescaped) = (JAVA.replace('\n', "\r\n"), JAVA.replace("\\u00eb", "ë"));
    let forms: [Vec<u8>; 8] = [
        JAVA.into(),
        format!("\u{feff}{crlf}").into(),
        format!("\u{feff}{crlf}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        JAVA.replace('\n', "\r").into(),
        JAVA.replace('\n', " \t\n").into(),
        JAVA.trim_end().into(),
        unescaped.chars().map(|c| c as u8).collect(),
        unescaped.into(),
    ];
    for (form, name) in forms.iter().flat_map(|form| [(form, "a.properties"), (form, "kafka.conf")]) {
        assert_eq!(load_bytes(name, form, &[]).expect("valid").source, expected, "{}", String::from_utf8_lossy(form));
    }
}

#[test]
fn librdkafka_and_oauth_keys_are_read() {
    let text =
        "bootstrap.servers=a:1\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.username=u\nsasl.password=p";
    let source = load_bytes("a.properties", text.as_bytes(), &[]).expect("valid").source;
    assert_eq!(source.sasl, Some(Sasl::Plain { user: "u".to_owned(), password: secret("p") }));
    assert_eq!(source.tls, Some(Tls { ca: None, identity: None, verify_hostname: true }));

    let text = "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
        sasl.oauthbearer.token.endpoint.url=https://idp.example.com/token\n\
        sasl.jaas.config=a.Module required clientId='c' clientSecret = 's' scope=kafka extension_pool=\"7\" ;";
    let (url, scope) = ("https://idp.example.com/token".to_owned(), Some("kafka".to_owned()));
    let tokens = Tokens::Endpoint { url, client: "c".to_owned(), secret: secret("s"), scope };
    let sasl = load_bytes("a.properties", text.as_bytes(), &[]).expect("valid").source.sasl;
    assert_eq!(sasl, Some(Sasl::OAuth { tokens, extensions: vec![("pool".to_owned(), "7".to_owned())] }));
}

#[test]
fn toml_and_overrides_take_precedence_over_the_properties() {
    let text =
        "properties = 'client.properties'\npassword-file = 'password.txt'\ntopics = ['a-*']\nbytes-per-second = '1MiB'";
    let overrides = ["source=b:1,c:2", "user=007", "keep-history=true", "exclude=a-1, a-2", "prefix=red."];
    let config = load_bytes("old.toml", text.as_bytes(), &overrides).expect("valid");
    assert_eq!(config.source.servers, ["b:1", "c:2"]);
    let sasl = Sasl::Scram { digest: Digest::Sha512, user: "007".to_owned(), password: secret("secret") };
    assert_eq!(config.source.sasl, Some(sasl));
    assert_eq!(
        (config.keep_history, config.bytes_per_second, &*config.group),
        (true, 1 << 20, "red.esker-mirror-default")
    );
    assert_eq!(["a-1", "a-3", "b"].map(|name| config.names.has_topic(name)), [false, true, false]);
    assert!(!format!("{config:?}").contains("secret"));
}

#[test]
fn an_error_says_what_to_do_and_quotes_no_password() {
    let sasl = "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\n";
    let jaas = format!("{sasl}sasl.mechanism=PLAIN\nsasl.jaas.config=M required");
    for (name, text, advice) in [
        ("a.properties", "security.protocol=SSL".to_owned(), "--set source="),
        ("a.properties", "bootstrap.servers=\"a:1\"".to_owned(), "is not HOST:PORT"),
        ("a.properties", "bootstrap.servers=a:1\nx=\\u12".to_owned(), "line 2"),
        ("a.properties", sasl.to_owned(), "Kerberos"),
        ("a.properties", format!("{sasl}sasl.mechanism=AWS_MSK_IAM"), "is not supported"),
        ("a.properties", format!("{jaas} username=\"u\" password=\"hunter2;"), "quote that is not closed"),
        ("a.properties", format!("{jaas} username=\u{201c}u\u{201d} password=hunter2;"), "typographic"),
        ("a.properties", format!("{jaas} username=u\npassword=hunter2;"), "requires a password"),
        ("a.properties", format!("{jaas} username=u password=${{env:P}};\nconfig.providers=env"), "config provider"),
        (
            "a.properties",
            format!("{jaas} username=u password=hunter2;\nssl.truststore.location=t.jks"),
            "keytool -list",
        ),
        ("a.properties", format!("{jaas} username=u password=hunter2;\nssl.keystore.location=k.p12"), "openssl pkcs12"),
        ("a.toml", format!("{jaas} password=hunter2;"), "*.properties"),
        ("a.toml", "source = 'a:1'\npassword = 'hunter2'".to_owned(), "password-file"),
        ("a.toml", "source = 'a:1'\nuser = 'u'".to_owned(), "set `login`"),
        ("a.toml", "source = 'a:1'\ntopics = '.*'".to_owned(), "regular expression"),
    ] {
        let error = load_bytes(name, text.as_bytes(), &[]).expect_err(advice);
        assert!(error.contains(advice) && !error.contains("hunter2") && !error.contains('\n'), "{error}");
    }
    let stores =
        b"bootstrap.servers=a:1\nsecurity.protocol=SSL\nssl.truststore.location=t.jks\nssl.keystore.location=k.jks";
    load_bytes("a.properties", stores, &["ca=ca.pem", "cert=c.pem", "key=c.pem"]).expect("the advice works");
}

#[test]
fn the_reference_has_every_key_and_metric() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/docs/reference/mirror.md");
    let page = std::fs::read_to_string(page).expect("the manual");
    let is_listed =
        |name: &str| page.lines().any(|line| line.split('|').nth(1).is_some_and(|cell| cell.contains(name)));
    let error = toml::from_str::<super::File>("x = 1").err().expect("an unknown key");
    for key in error.message().split_once("expected one of ").expect("a list of keys").1.split(", ") {
        assert!(is_listed(key.trim()), "{key}");
    }
    // A family without values is not encoded, so the names come from the code.
    let registered: Vec<&str> = include_str!("../copy/metrics.rs").split(".register(").skip(1).collect();
    assert!(registered.len() > 10);
    for name in registered.iter().filter_map(|call| call.split('"').nth(1)) {
        assert!(is_listed(&format!("`esker_mirror_{name}")), "{name}");
    }
}
