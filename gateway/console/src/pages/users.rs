use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use esker_client::native::UserInfo;
use esker_client::{Membership, UserChange};
use esker_display::text::link;
use serde::Deserialize;

use super::sheet::{Cell, Field, Listing, Panel, Sheet, Table, rejected};
use super::{render, see_other};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

const SUPERUSER: &str = "Superuser (in a tenant: its admin)";

#[derive(Deserialize)]
pub struct Which {
    name: String,
}

pub async fn list(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let notices = [
        ("created", "The user is created. Grant it permissions under ACLs."),
        ("saved", "The user is saved."),
        ("deleted", "The user is deleted. Its ACLs remain."),
    ];
    render(&users(&caller, &listing).await?.done(&listing.done, &notices))
}

async fn users(caller: &Caller, listing: &Listing) -> Result<Sheet, Trouble> {
    let users = caller.link.client.admin().list_users().await?;
    let row = |user: UserInfo| {
        let state = match (user.disabled, user.admin) {
            (true, _) => Cell::badge("disabled", "bad"),
            (_, true) => Cell::badge("superuser", "warn"),
            _ => Cell::badge("enabled", "good"),
        };
        let acls = format!("/acls?q={}", link(&format!("User:{}", user.name)));
        vec![
            Cell::link(&user.name, format!("/user?name={}", link(&user.name))),
            state,
            Cell::text(user.mechanisms.join(", ")),
            Cell::text(user.tenant),
            Cell::text(user.groups.join(", ")),
            Cell::button("ACLs", format!("of {}", user.name), acls),
        ]
    };
    let columns = &["User", "State", "Password for", "Tenant", "User groups", "Permissions"];
    let panel = Panel::new("Create a user", "/users", "Create user").folded().fields([
        Field::text("name", "Name").required(),
        Field::password("password", "Password").required(),
        Field::text("tenant", "Tenant").placeholder("none"),
        Field::heading("Options"),
        Field::check("admin", SUPERUSER),
    ]);
    let sheet = Sheet::new(caller, "users", "Users").await;
    let sheet =
        sheet.intro("SCRAM users, for Kafka clients, the CLI and this console. Only listeners with SASL ask for them.");
    Ok(sheet.panel(panel).table(Table::list("/users", listing, "user", columns, users.into_iter().map(row))))
}

pub async fn create(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let (admin, name) = (caller.link.client.admin(), form.text("name"));
    let created = async {
        let password = password(&form).ok_or_else(|| Trouble::bad("the password is empty"))?;
        // The request would replace the password of an existing user.
        if admin.list_users().await?.iter().any(|user| user.name == name) {
            return Err(Trouble::new(StatusCode::CONFLICT, format!("user {name:?} exists: open it to change it")));
        }
        let is_admin = form.is_on("admin").then_some(true);
        let change = UserChange { password: Some(password), admin: is_admin, ..UserChange::default() };
        let membership = Membership { tenant: form.changed("tenant").map(str::to_owned), groups: None };
        Ok(admin.alter_member(name, &change, &membership).await?)
    };
    match created.await {
        Ok(_) => Ok(see_other("/users?done=created")),
        Err(trouble) => rejected(trouble, &form, users(&caller, &Listing::default())).await,
    }
}

pub async fn show(caller: Caller, Params(Which { name }): Params<Which>) -> Result<Response, Trouble> {
    render(&user(&caller, &name).await?)
}

async fn user(caller: &Caller, name: &str) -> Result<Sheet, Trouble> {
    let user = caller.link.client.admin().list_users().await?.into_iter().find(|user| user.name == name);
    let user = user.ok_or_else(|| Trouble::not_found(format!("user {name:?} does not exist")))?;
    let on = |is_on: bool| if is_on { "on" } else { "" };
    let edit = Panel::new("Account", format!("/user?name={}", link(name)), "Save user").fields([
        Field::password("password", "New password").placeholder("unchanged"),
        Field::text("tenant", "Tenant").current(user.tenant).placeholder("none"),
        Field::text("groups", "User groups")
            .current(user.groups.join(", "))
            .hint("Separated by commas. ACLs name them as Group:NAME."),
        Field::heading("Options"),
        Field::check("admin", SUPERUSER).current(on(user.admin)),
        Field::check("disabled", "Disabled").current(on(user.disabled)),
        Field::check("log-out", "Close its connections now"),
    ]);
    let delete = Panel::new("Delete the user", format!("/user/delete?name={}", link(name)), "Delete user")
        .intro("This closes its connections. ACLs that name the user remain.")
        .fields([Field::check("confirm", "Yes, delete this user").required()])
        .dangerous();
    Ok(Sheet::new(caller, "users", name).await.under("Users", "/users").panel(edit).panel(delete))
}

pub async fn alter(
    caller: Caller,
    Params(Which { name }): Params<Which>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let switched = |name: &str| form.changed(name).map(|value| !value.is_empty());
    let change = UserChange {
        password: password(&form),
        admin: switched("admin"),
        disabled: switched("disabled"),
        log_out: form.is_on("log-out"),
    };
    let names =
        |list: &str| list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
    let membership =
        Membership { tenant: form.changed("tenant").map(str::to_owned), groups: form.changed("groups").map(names) };
    match caller.link.client.admin().alter_member(&name, &change, &membership).await {
        Ok(_) => Ok(see_other("/users?done=saved")),
        Err(error) => rejected(error.into(), &form, user(&caller, &name)).await,
    }
}

pub async fn delete(
    caller: Caller,
    Params(Which { name }): Params<Which>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let deleted = match form.is_on("confirm") {
        true => caller.link.client.admin().delete_user(&name).await.map_err(Trouble::from),
        false => Err(Trouble::bad("the user was not deleted: check the box to confirm")),
    };
    match deleted {
        Ok(_) => Ok(see_other("/users?done=deleted")),
        Err(trouble) => rejected(trouble, &form, user(&caller, &name)).await,
    }
}

/// As typed, with its white space.
fn password(form: &Form) -> Option<String> {
    form.get("password").filter(|password| !password.is_empty()).map(str::to_owned)
}
