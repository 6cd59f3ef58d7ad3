//! `esker user`: who may log in.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, bail};
use esker_client::{Membership, UserChange};
use serde_json::json;

use super::{connect, table};
use crate::args::User;

/// A password file holds a line, not a film.
const PASSWORD_MAX: u64 = 4 << 10;

pub async fn run(command: User) -> Result<()> {
    match command {
        User::Set { name, new_password_file, admin, disabled, tenant, groups, now, connect } => {
            let password = new_password_file.as_deref().map(read_password).transpose()?;
            let stays = admin.is_none() && disabled.is_none() && tenant.is_none() && groups.is_none();
            if password.is_none() && stays && !now {
                bail!("nothing to set: give --new-password-file, --admin, --disabled, --tenant, --groups or --now");
            }
            let names = |groups: String| groups.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
            let at = Membership { tenant, groups: groups.map(names) };
            let change = UserChange { password, admin, disabled, log_out: now };
            connect::connect(&connect).await?.admin().alter_member(&name, &change, &at).await?;
            eprintln!("user {name} is set");
        }
        User::List { connect, output } => {
            let users = connect::connect(&connect).await?.admin().list_users().await?;
            if output.json {
                for user in &users {
                    let (admin, disabled, logins) = (user.admin, user.disabled, &user.mechanisms);
                    let (tenant, groups) = (&user.tenant, &user.groups);
                    println!(
                        "{}",
                        json!({ "user": user.name, "admin": admin, "disabled": disabled, "login": logins, "tenant": tenant,
                                "groups": groups })
                    );
                }
                return Ok(());
            }
            let state = |admin, disabled| match (admin, disabled) {
                (_, true) => "disabled",
                (true, _) => "admin",
                _ => "-",
            };
            let rows: Vec<_> = users
                .into_iter()
                .map(|user| {
                    let state = state(user.admin, user.disabled).to_owned();
                    let tenant = if user.tenant.is_empty() { "-".to_owned() } else { user.tenant };
                    vec![user.name, user.mechanisms.join(","), state, tenant, user.groups.join(",")]
                })
                .collect();
            table::print(&["USER", "LOGIN", "STATE", "TENANT", "GROUPS"], &rows);
        }
        User::Delete { name, connect } => {
            connect::connect(&connect).await?.admin().delete_user(&name).await?;
            eprintln!("user {name} is deleted; its ACLs remain: esker acl list --principal User:{name}");
        }
    }
    Ok(())
}

/// Reads the first line, without its line end. Any further lines must be blank.
pub fn read_password(file: &Path) -> Result<String> {
    let read = match file.as_os_str() == "-" {
        true => esker_text::read_from(std::io::stdin().take(PASSWORD_MAX)),
        false => std::fs::File::open(file).and_then(|file| esker_text::read_from(file.take(PASSWORD_MAX))),
    };
    let text = read.with_context(|| format!("can't read a password from {}", file.display()))?;
    let (password, rest) = text.split_once('\n').unwrap_or((&text, ""));
    let password = password.strip_suffix('\r').unwrap_or(password);
    if password.is_empty() || !rest.trim().is_empty() {
        bail!("{} must hold the password and nothing else, in one line", file.display());
    }
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("password");
        for (text, password) in
            [("a b ", "a b "), ("secret\n", "secret"), ("secret\r\n", "secret"), ("\u{feff}secret\r\n \r\n", "secret")]
        {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read_password(&file).unwrap(), password);
        }
        for wrong in ["", "\n", "one\ntwo\n"] {
            std::fs::write(&file, wrong).unwrap();
            assert!(read_password(&file).is_err(), "{wrong:?}");
        }
    }
}
