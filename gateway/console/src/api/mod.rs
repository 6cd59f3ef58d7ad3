//! The same for programs, in JSON: GET reads, POST makes one call.

mod read;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde_json::{Value, json};

use crate::caller::Callers;
use crate::trouble::Trouble;

pub const DOCUMENT: &str = "/api/v1/openapi.json";
const OPENAPI: &str = include_str!("../../assets/openapi.json");

pub fn routes() -> Router<Arc<Callers>> {
    Router::new()
        .route(DOCUMENT, get(|| async { ([(header::CONTENT_TYPE, "application/json")], OPENAPI) }))
        .route("/api/v1/check", get(read::check))
        .route("/api/v1/nodes", get(read::nodes))
        .route("/api/v1/events", get(read::events))
        .route("/api/v1/bill", get(read::bill))
        .route("/api/v1/topics", get(read::topics))
        .route("/api/v1/topics/{topic}/segments", get(read::segments))
        .route("/api/v1/topics/{topic}/records", get(read::records))
        .route("/api/v1/topics/{topic}/move", post(write::move_partition))
        .route("/api/v1/groups", get(read::groups))
        .route("/api/v1/groups/reset", post(write::reset))
}

fn answer(document: &Value) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], document.to_string()).into_response()
}

pub fn trouble(trouble: &Trouble) -> Response {
    (trouble.status, answer(&json!({ "error": trouble.message }))).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A route that is missing there is as good as missing.
    #[test]
    fn the_document_tells_all_routes() {
        let document: Value = serde_json::from_str(OPENAPI).expect("JSON");
        let told: BTreeSet<String> = document["paths"]
            .as_object()
            .expect("paths")
            .iter()
            .flat_map(|(path, methods)| {
                methods.as_object().into_iter().flatten().map(move |(method, _)| format!("{method} {path}"))
            })
            .collect();
        let source = include_str!("mod.rs").split("mod tests").next().expect("the code");
        let routes = source.lines().filter_map(|line| line.trim().strip_prefix(".route(\"")?.split_once("\", "));
        let there: BTreeSet<String> =
            routes.map(|(path, to)| format!("{} {path}", &to[..to.find('(').unwrap_or(0)])).collect();
        assert_eq!(told, there);
        assert!(there.len() > 5);
    }
}
