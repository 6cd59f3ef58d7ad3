//! Takes secrets out of text that goes to others: settings, logs, whatever a bundle holds. Rather too much than too little.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex_lite::Regex;

const HIDDEN: &str = "[hidden]";
/// What a name that ends like this has is a secret. `password-file` and `gateway.tokens.audience` have none.
const NAMES: &str = "pass(?:word|wd|phrase)|pwd|secret|token|credentials?|signature|\
                     (?:access|account|api|private|secret|shared)[-_]?key(?:[-_]?id)?";
/// A value in quotes that are escaped themselves, in quotes, or without.
const VALUE: &str = r#"\\"(?:[^"\\]|\\[^"])*\\"|"(?:\\.|[^"\\])*"|'[^']*'|[^\s&;,"'}\]]+"#;

struct Rule {
    finds: Regex,
    instead: &'static str,
}

static RULES: LazyLock<[Rule; 6]> = LazyLock::new(|| {
    let rule = |finds: &str, instead| Rule { finds: Regex::new(finds).expect("our own rules parse"), instead };
    [
        // Of an address all up to the last @: a password may have any sign in it.
        rule(r#"://[^\s"'<>]*@"#, "://[hidden]@"),
        rule(r#"([?&](?i:sig|code)=)[^\s&"'<>]+"#, "${1}[hidden]"),
        rule(&format!(r#"((?i:{NAMES})(?:\\?["'])?\s*[=:]\s*)(?:{VALUE})"#), "${1}[hidden]"),
        rule(r"\b((?i:basic|bearer)\s+)[A-Za-z0-9+/._~=-]{8,}", "${1}[hidden]"),
        rule(r"\b(?:AKIA|ASIA)[A-Z0-9]{16}\b", HIDDEN),
        rule(r"\beyJ[A-Za-z0-9_-]{6,}\.[A-Za-z0-9_-]{6,}(?:\.[A-Za-z0-9_-]*)?", HIDDEN),
    ]
});

static PRIVATE_KEY: LazyLock<Regex> = LazyLock::new(|| {
    let rule = r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)";
    Regex::new(rule).expect("our own rules parse")
});

/// One of them is in each line that a rule concerns, whatever the case of its letters.
const MARKS: [&str; 14] = [
    "://",
    "pass",
    "pwd",
    "secret",
    "token",
    "credential",
    "signature",
    "key",
    "sig=",
    "code=",
    "basic",
    "bearer",
    "eyj",
    "akia",
];

/// `text` without passwords, keys, tokens and credentials in addresses.
pub fn hide(text: &str) -> Cow<'_, str> {
    let text = match text.contains("PRIVATE KEY-----") {
        true => PRIVATE_KEY.replace_all(text, HIDDEN),
        false => Cow::Borrowed(text),
    };
    if !text.lines().any(is_suspicious) {
        return text;
    }
    // The series of a node are megabytes, of which the rules concern few lines.
    let hidden = |line| if is_suspicious(line) { hide_in(line) } else { Cow::Borrowed(line) };
    Cow::Owned(text.split_inclusive('\n').map(hidden).collect())
}

/// The value of a setting, which may be a secret by its name. That there is none is told.
pub fn hide_value(key: &str, value: &str) -> String {
    let probe = format!("{key}=x");
    match value.is_empty() || value == "\"\"" || hide(&probe) == probe {
        true => hide(value).into_owned(),
        false => HIDDEN.to_owned(),
    }
}

fn is_suspicious(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    MARKS.iter().any(|mark| line.contains(mark)) || line.contains("asia")
}

fn hide_in(line: &str) -> Cow<'_, str> {
    RULES.iter().fold(Cow::Borrowed(line), |line, rule| {
        let hidden = match rule.finds.replace_all(&line, rule.instead) {
            Cow::Owned(hidden) => Some(hidden),
            Cow::Borrowed(_) => None,
        };
        hidden.map_or(line, Cow::Owned)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_wherever_they_stand() {
        for text in [
            "url = \"s3://bucket?endpoint=https://ann:PLANTED@store:9000/x\"",
            "can't reach https://ann:PL@NTED/PLANTED@host/keys: refused",
            "https://host/keys?sig=PLANTED&se=2026",
            "https://h/?X-Amz-Credential=PLANTED%2F2026&X-Amz-Signature=PLANTED",
            "password=PLANTED",
            "sasl.jaas.config: username=\"ann\" password=\"PLAN TED\\\"PLANTED\";",
            r#"{"event":"x","aws_secret_access_key":"PLANTED","n":1}"#,
            r#"{"text":"login failed secret=\"PLANTED PLANTED\" for ann"}"#,
            "AWS_SECRET_ACCESS_KEY=PLANTED AWS_SESSION_TOKEN='PLANTED PLANTED'",
            "DefaultEndpointsProtocol=https;AccountKey=PLANTED==;x=1",
            "Authorization: Bearer PLANTED.PLANTED",
            "authorization: basic UExBTlRFRA==",
            "id AKIAPLANTEDPLANTED12 is wrong",
            "sent eyJhbGciOiJub25lIn0.eyJzdWIiOiJQTEFOVEVEIn0.PLANTED there",
            "-----BEGIN EC PRIVATE KEY-----\nPLANTED\nPLANTED\n-----END EC PRIVATE KEY-----\n",
            "-----BEGIN PRIVATE KEY-----\nPLANTED cut off",
        ] {
            let shown = hide(text);
            assert!(shown.contains(HIDDEN), "{text}: {shown}");
            for secret in ["PLANTED", "PLAN", "NTED", "UExB", "eyJ"] {
                assert!(!shown.contains(secret), "{text}: {shown}");
            }
        }
    }

    #[test]
    fn what_is_no_secret_stays() {
        for text in [
            "gateway.quic.key = \"/etc/esker/tls/gateway.key\"",
            "gateway.tokens.keys = \"https://idp.example.org/keys\"\ngateway.tokens.audience = \"esker\"",
            "password-file = \"/run/secrets/x\"",
            "esker_topic_stored_bytes{topic=\"tokens\",tier=\"bucket\"} 5\n",
            "the key `gateway.kafka.login` is set; mail ann@example.org",
            "s3://bucket/prefix?region=eu-central-1&endpoint=http://127.0.0.1:9000",
            "",
        ] {
            assert_eq!(hide(text), text);
        }
        assert_eq!(hide("a\npassword=x\nb\n"), "a\npassword=[hidden]\nb\n", "its neighbours too");
    }

    #[test]
    fn a_setting_is_hidden_by_its_name() {
        assert_eq!(hide_value("gateway.store.secret-key", "\"x\""), HIDDEN);
        assert_eq!(hide_value("gateway.store.token", "[\"x\", \"y\"]"), HIDDEN);
        assert_eq!(hide_value("gateway.store.token", "\"\""), "\"\"");
        assert_eq!(hide_value("gateway.quic.key", "\"x.key\""), "\"x.key\"");
        assert_eq!(hide_value("gateway.objects.url", "\"s3://k:s@b\""), "\"s3://[hidden]@b\"");
    }
}
