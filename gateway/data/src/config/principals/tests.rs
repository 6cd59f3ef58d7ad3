//! Expected values are the output of `X500Principal.getName()` in Java 25 and of Kafka 4.4's `SslPrincipalMapper`.

use esker_metadata_client::View;
use esker_metadata_core::{AlterUser, Command, InitCluster, Secret, State};
use esker_types::{AllRules, ClusterId, Quorum};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

use super::subject::rfc2253;
use super::{Names, rejection};

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u8::try_from(content.len()).expect("short");
    [if length < 0x80 { vec![tag, length] } else { vec![tag, 0x81, length] }, content.to_vec()].concat()
}

/// A name with one attribute, of type 2.5.4.`kind`.
fn single(kind: u8, tag: u8, value: &[u8]) -> Vec<u8> {
    let attribute = [element(6, &[0x55, 4, kind]), element(tag, value)].concat();
    element(0x30, &element(0x31, &element(0x30, &attribute)))
}

#[test]
fn values_of_every_string_type_are_escaped_as_in_java() {
    let cases: &[(u8, &[u8], &str)] = &[
        (12, b"a=b#c+d<e>f;g\x22h\x5ci", r#"CN=a\=b\#c\+d\<e\>f\;g\"h\\i"#),
        (12, b"  a b  ", r"CN=\ \ a b\ \ "),
        (12, b"   ", r"CN=\ \ \ "),
        (12, b"a\x00b", r"CN=a\00b"),
        (12, b"\x0da\x0d", "CN=\\\ra\\\r"),
        (12, b"", "CN="),
        (12, b"Zo\xc3\xab \xe4\xb8\xad", "CN=Zoë 中"),
        (20, b"Zo\xeb", "CN=Zoë"),
        (30, b"\x00Z\x00o\x00\xebN-", "CN=Zoë中"),
        (27, b"ann", "CN=ann"),
        (22, b"ann", "CN=ann"),
        (26, b"ann", "CN=#1a03616e6e"),
        (18, b"123", "CN=#1203313233"),
        (28, b"\x00\x00\x00a", "CN=#1c0400000061"),
        (12, b"a\xffb", "CN=a\u{fffd}b"),
        (48, b"\x05\x00", "CN=#30020500"),
    ];
    for (tag, value, expected) in cases {
        assert_eq!(rfc2253(&single(3, *tag, value)).as_deref(), Some(*expected));
    }
    assert_eq!(rfc2253(&single(12, 12, &[b'x'; 130])), Some(format!("2.5.4.12=#0c8182{}", "78".repeat(130))));
}

#[test]
fn names_are_ordered_and_labelled_as_in_java() {
    for (hex, expected) in [
        ("3000", ""),
        (
            "3039310b300906035504061302444531173015060355040a0c0e416e6e2c20426f62202620436f20\
             3111300f06035504030c082362696c6c696e67",
            r"CN=\#billing,O=Ann\, Bob & Co\ ,C=DE",
        ),
        ("301831163008060355040b0c0178300a06035504030c03616e6e", "OU=x+CN=ann"),
        ("30243116300a06035504030c03616e6e3008060355040b0c0178310a3008060355040a0c0179", "O=y,CN=ann+OU=x"),
        (
            "30233114301206092a864886f70d01090116056140622e63310b3009060355040513023432",
            "2.5.4.5=#13023432,1.2.840.113549.1.9.1=#16056140622e63",
        ),
        (
            "304c31133011060a0992268993f22c6401191603636f6d3111300f060a0992268993f22c6401010c\
             0175310a300806035504090c0173310a300806035504070c016c310a300806035504080c0174",
            "ST=t,L=l,STREET=s,UID=u,DC=com",
        ),
        ("300c310a300806038837010c0161", "2.999.1=#0c0161"),
        (
            "301d311b301906146983f09da7ebcfdee0c7a1a7b2c0948cc8f9d7760c0161",
            "2.25.329800735698586629295641978511506172918=#0c0161",
        ),
    ] {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
        let der: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(rfc2253(&der).as_deref(), Some(expected));
        assert!((0..der.len()).all(|len| rfc2253(&der[..len]).is_none()), "a truncated {expected}");
    }
}

#[test]
fn rules_map_subjects_as_in_kafka() {
    let several = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/L,\
                   RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT";
    for (rules, subject, expected) in [
        (several, "CN=svc,OU=ServiceUsers,O=x", Some("svc")),
        (several, "CN=adminUser,OU=Admin,O=x", Some("adminuser@admin")),
        (several, "OU=x,CN=Ann.B", Some("ann.b")),
        (several, "O=none", Some("O=none")),
        (several, r"O=x CN\=admin", Some(r"O=x CN\=admin")),
        ("RULE:CN=a/b/", "CN=ab", None),
        ("RULE:(.*)/$1x/", "CN=a", Some("CN=axx")),
        ("RULE:CN=(.*?)/<$1>/", "CN=ab", Some("<>ab")),
        ("RULE:CN=(a|ab)/$1-/U", "CN=ab", Some("A-B")),
        (r"RULE:^CN=(.*)\/(.*)$/$2\/$1/", "CN=kafka/host", Some("host/kafka")),
        ("RULE:^CN=(.)(.)$/$12$0/", "CN=ab", Some("a2CN=ab")),
        ("RULE:^CN=(.*)$/$1@$4/", "CN=a", Some("a@$4")),
        (r"RULE:^CN=(.*)$/\$1\\$1/", "CN=a", Some(r"$1\a")),
        ("RULE:^CN=(?<n>.*)$/${n}!/", "CN=a", Some("a!")),
        ("RULE:^(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)$/$11$10$01/", "CN=abcdefgh", Some("hgC")),
        ("RULE:^CN=(x)?(.*)$/$1$2/U", "CN=straße", Some("STRASSE")),
        (r"RULE:^CN=\\\<(.*)\\\>$/$1/", r"CN=\<a\>", Some("a")),
        (r"RULE:^\QCN=a.\E(\p{Alpha}+)[\p{Digit}_]*$/$1/", "CN=a.bc_1", Some("bc")),
        ("RULE:^CN=(.*)$/$1/", "CN=a\u{2028}b", None),
        ("RULE:(?s)^CN=(.).(.)$/$1$2/", "CN=a\u{2028}b", Some("ab")),
        ("RULE:(?i)^cn=([^,.]+),.*$/$1/", "CN=a,O=b", Some("a")),
        ("RULE:^CN=([].]+)$/$1/", "CN=].", Some("].")),
        ("RULE:^CN=(a{1,2}),O=b$/$1,/ , DEFAULT", "CN=aa,O=b", Some("aa,")),
        ("RULE:CN=é|x*/_/", "CN=é", Some("__")),
    ] {
        let names = Names::new(&[rules.to_owned()]).expect(rules);
        assert_eq!(names.map(subject).as_deref(), expected, "{rules} on {subject}");
    }
}

#[test]
fn invalid_and_unsupported_rules_are_rejected() {
    let invalid = ["CN=a", "RULE:a", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "RULE:a/b/L/", "DEFAULTS"];
    let unsupported =
        ["", "RULE:a*+a/b/", "RULE:(?=a)a/b/", r"RULE:(a)\1/b/", "RULE:[a[b]]/c/", r"RULE:\p{L}/b/", "RULE:a/$1/"];
    for rule in invalid.into_iter().chain(unsupported) {
        assert!(Names::new(&[rule.to_owned()]).is_err(), "{rule}");
    }
}

#[test]
fn a_principal_changes_when_the_cluster_is_finalized_and_stays_revoked() {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "a=b");
    let certificate = params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate");
    let principal = |version, disabled: Option<&str>| {
        let (id, quorum) = (ClusterId([1; 16]), Quorum { write: 1, ack: 1 });
        let init = InitCluster { id, quorum, auto_create_topics: false, default_partitions: 1, version };
        let disable = disabled.map(|name| AlterUser {
            by: None,
            name: name.to_owned(),
            admin: None,
            disabled: Some(true),
            credentials: Vec::new(),
            without: Vec::new(),
            log_out: false,
            delete: false,
            decoy: Secret(Vec::new()),
            tenant: None,
            groups: None,
        });
        let commands: Vec<Command> = std::iter::once(init.into()).chain(disable.map(Into::into)).collect();
        let mut state = State::default();
        assert!(state.apply::<AllRules>(0, &commands).results.iter().all(Result::is_ok));
        Names::new(&[]).expect("no rules").of(certificate.der(), &View::detached(state)).ok()
    };
    assert_eq!(principal(7, None).as_deref(), Some("CN=a=b"));
    assert_eq!(principal(8, None).as_deref(), Some(r"CN=a\=b"));
    for (version, disabled) in [(7, "CN=a=b"), (8, "CN=a=b"), (8, r"CN=a\=b")] {
        assert_eq!(principal(version, Some(disabled)), None, "{disabled} at version {version}");
    }
}

#[test]
fn handshake_errors_about_the_certificate_are_explained() {
    let reason = |error: rustls::Error| rejection(&error.to_string());
    assert!(reason(rustls::Error::NoCertificatesPresented).is_some_and(|reason| reason.contains("P-384")));
    assert!(
        reason(rustls::CertificateError::UnknownIssuer.into()).is_some_and(|reason| reason.contains("UnknownIssuer"))
    );
    assert_eq!(reason(rustls::Error::DecryptError), None);
}
