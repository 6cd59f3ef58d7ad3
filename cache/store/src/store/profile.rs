//! Profiles of the AWS tools: keys in `~/.aws/credentials` and `~/.aws/config`.

use std::path::PathBuf;

/// A profile and where it may stand.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    pub name: String,
    /// The environment names it; otherwise it is the one that everybody has.
    pub named: bool,
    /// That of keys before that of settings.
    pub files: [PathBuf; 2],
}

/// What a profile gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Keys {
        key_id: String,
        secret_key: String,
        token: Option<String>,
    },
    /// The command line of `credential_process`.
    Process(String),
    /// Why that command returned no keys.
    Failed(String),
    /// It is there, and gets its keys in this way, which only the AWS tools know.
    Otherwise(&'static str),
    Nothing,
}

impl Profile {
    /// As the AWS tools find it. `env` gives variables that are set and not empty.
    pub fn of(env: &dyn Fn(&str) -> Option<String>) -> Self {
        let home = PathBuf::from(env("HOME").unwrap_or_default()).join(".aws");
        let file = |variable: &str, name: &str| env(variable).map_or_else(|| home.join(name), PathBuf::from);
        let name = env("AWS_PROFILE");
        Self {
            named: name.is_some(),
            name: name.unwrap_or_else(|| "default".to_owned()),
            files: [file("AWS_SHARED_CREDENTIALS_FILE", "credentials"), file("AWS_CONFIG_FILE", "config")],
        }
    }

    pub fn read(&self) -> Found {
        self.settings().found()
    }

    pub fn setting(&self, key: &str) -> Option<String> {
        self.settings().value(key)
    }

    /// A file that can't be read is as good as none: who needs the keys is told where they were looked for.
    fn settings(&self) -> Settings {
        let texts = self.files.each_ref().map(|file| esker_text::read_lossy(file).unwrap_or_default());
        Settings(texts.iter().flat_map(|text| section(text, &self.name)).collect())
    }
}

/// In the order in which they count.
struct Settings(Vec<(String, String)>);

impl Settings {
    fn value(&self, key: &str) -> Option<String> {
        self.0.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone())
    }

    fn found(&self) -> Found {
        if let (Some(key_id), Some(secret_key)) = (self.value("aws_access_key_id"), self.value("aws_secret_access_key"))
        {
            return Found::Keys { key_id, secret_key, token: self.value("aws_session_token") };
        }
        if let (Some(line), None) = (self.value("credential_process"), self.value("role_arn")) {
            return Found::Process(line);
        }
        let ways = [
            ("sso_session", "signs in with SSO"),
            ("sso_start_url", "signs in with SSO"),
            ("login_session", "signs in with `aws login`"),
            ("role_arn", "assumes a role"),
        ];
        match ways.iter().find(|(key, _)| self.value(key).is_some()) {
            Some((_, way)) => Found::Otherwise(way),
            None => Found::Nothing,
        }
    }
}

/// Settings of `[name]` or `[profile name]`. Indented lines belong to the setting above them.
fn section(text: &str, name: &str) -> Vec<(String, String)> {
    let (mut inside, mut settings) = (false, Vec::new());
    for line in text.lines().filter(|line| !line.starts_with([' ', '\t', '#', ';'])) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let title = title.trim();
            inside = title.strip_prefix("profile ").map_or(title, str::trim) == name;
        } else if let (true, Some((key, value))) = (inside, line.split_once('=')) {
            let key = key.trim().to_ascii_lowercase();
            let first = value.split([' ', '\t']).find(|word| !word.is_empty()).unwrap_or_default();
            let value = if key == "credential_process" { value.trim() } else { first };
            if !value.is_empty() {
                settings.push((key, value.to_owned()));
            }
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "
# keys
[default]
aws_access_key_id = A
aws_secret_access_key=b/c+d=  # old
region = eu-west-1
s3 =
  aws_access_key_id = nested

[profile by-sso]
sso_session = us
[profile role]
role_arn = arn:aws:iam::1:role/x
source_profile = default
[half]
aws_access_key_id = A
[tokened]
AWS_ACCESS_KEY_ID = A
aws_secret_access_key = s
aws_session_token = t
";

    fn found(name: &str) -> Found {
        Settings(section(TEXT, name)).found()
    }

    #[test]
    fn keys_are_found_and_other_ways_are_named() {
        let keys = |secret_key: &str, token: Option<&str>| Found::Keys {
            key_id: "A".to_owned(),
            secret_key: secret_key.to_owned(),
            token: token.map(str::to_owned),
        };
        assert_eq!(found("default"), keys("b/c+d=", None));
        assert_eq!(found("tokened"), keys("s", Some("t")));
        assert_eq!(found("by-sso"), Found::Otherwise("signs in with SSO"));
        assert_eq!(found("role"), Found::Otherwise("assumes a role"));
        assert_eq!((found("half"), found("none")), (Found::Nothing, Found::Nothing));
        assert_eq!(Settings(section(TEXT, "default")).value("region").as_deref(), Some("eu-west-1"));
    }

    #[test]
    fn the_environment_says_which_profile_and_where() {
        let env = |name: &str| match name {
            "HOME" => Some("/home/me".to_owned()),
            "AWS_CONFIG_FILE" => Some("/etc/aws".to_owned()),
            _ => None,
        };
        let profile = Profile::of(&env);
        assert!(!profile.named && profile.name == "default");
        assert_eq!(profile.files, [PathBuf::from("/home/me/.aws/credentials"), PathBuf::from("/etc/aws")]);
    }
}
