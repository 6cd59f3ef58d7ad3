use askama::Template;
use axum::response::Response;
use esker_client::ErrorCode;
use esker_types::about::{About, AskAbout, SettingInfo};
use serde::Deserialize;

use super::render;
use super::top::Top;
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

#[derive(Deserialize)]
pub struct Which {
    role: String,
    name: String,
    /// Those too that have their defaults.
    #[serde(default)]
    all: bool,
}

#[derive(Template)]
#[template(path = "node.html")]
struct Node {
    top: Top,
    role: String,
    name: String,
    build: String,
    settings: Vec<SettingInfo>,
    /// Settings that are not shown.
    more: usize,
}

/// What a node goes by, as it tells it itself.
pub async fn show(caller: Caller, Params(Which { role, name, all }): Params<Which>) -> Result<Response, Trouble> {
    let asked = caller.link.client.admin().about_node(Some(&role), &name, AskAbout::default()).await;
    let About { build, mut settings, .. } = asked.map_err(|error| match error.code() {
        Some(ErrorCode::UnknownNode) => Trouble::not_found(error.to_string()),
        Some(ErrorCode::UnknownOpcode) => {
            Trouble::new(axum::http::StatusCode::NOT_IMPLEMENTED, "the gateway runs an older version: upgrade it")
        }
        _ => error.into(),
    })?;
    let known = settings.len();
    settings.retain(|setting| all || setting.ranked || setting.source != "default");
    let more = known - settings.len();
    render(&Node { top: Top::of(&caller, "nodes").await, role, name, build, settings, more })
}
