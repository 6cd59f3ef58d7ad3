//! Pages for people. Only templates make HTML, and whatever they are given stays text.

mod acls;
mod consumers;
mod costs;
mod deleted;
mod deletions;
mod files;
mod group;
mod groups;
mod login;
mod messages;
mod meter;
mod node;
mod overview;
mod produce;
mod quotas;
mod settings;
mod sheet;
mod subscriptions;
mod tabs;
mod top;
mod topic;
mod topics;
mod users;
mod watch;

use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use esker_display::text;

use self::subscriptions::actions;
use crate::caller::Callers;
use crate::trouble::{ENDED, Trouble};

pub use groups::find as find_groups;
pub use topics::{TOPICS_MAX, find as find_topics};

const LOGIN: &str = "/login";

pub fn routes() -> Router<Arc<Callers>> {
    Router::new()
        .route("/", get(overview::show))
        .route("/topics", get(topics::show))
        .route("/topics/{topic}", get(topic::show))
        .route("/topics/{topic}/move", post(topic::move_partition))
        .route("/create-topic", get(settings::new_topic).post(settings::create))
        .route("/topics/{topic}/settings", get(settings::show).post(settings::configure))
        .route("/topics/{topic}/partitions", post(settings::add_partitions))
        .route("/topics/{topic}/delete", post(settings::delete))
        .route("/topics/{topic}/deletions", get(deletions::show).post(deletions::acknowledge))
        .route("/topics/{topic}/undelete-records", post(deletions::undelete))
        .route("/deleted-topics", get(deleted::show))
        .route("/undelete", get(deleted::confirm).post(deleted::undelete))
        .route("/topics/{topic}/produce", get(produce::show).post(produce::send))
        .route("/topics/{topic}/messages", get(messages::show))
        .route("/topics/{topic}/bytes", get(messages::bytes))
        .route("/topics/{topic}/export", get(messages::export::download))
        .route("/topics/{topic}/consumers", get(consumers::show))
        .route("/group/delete", get(group::confirm_delete).post(group::delete))
        .route("/groups", get(groups::show))
        .route("/group", get(group::show))
        .route("/group/reset", get(group::preview).post(group::reset))
        .route("/subscriptions", get(subscriptions::list))
        .route("/subscription", get(subscriptions::show))
        .route("/create-subscription", get(actions::new).post(actions::create))
        .route("/subscription/actions", get(actions::show))
        .route("/subscription/redrive", post(actions::redrive))
        .route("/subscription/skip", post(actions::skip))
        .route("/subscription/preview", post(actions::preview))
        .route("/subscription/reset", post(actions::reset))
        .route("/subscription/delete", post(actions::delete))
        .route("/nodes", get(watch::nodes))
        .route("/node", get(node::show))
        .route("/costs", get(costs::show))
        .route("/conditions", get(watch::conditions))
        .route("/events", get(watch::events))
        .route("/users", get(users::list).post(users::create))
        .route("/user", get(users::show).post(users::alter))
        .route("/user/delete", post(users::delete))
        .route("/acls", get(acls::list).post(acls::create))
        .route("/acls/delete", get(acls::confirm).post(acls::delete))
        .route("/quotas", get(quotas::list).post(quotas::create))
        .route("/quota", get(quotas::show).post(quotas::alter))
        .route("/status-line", get(sheet::status_line))
        .route(LOGIN, get(login::show).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route("/assets/{name}", get(files::asset))
        .fallback(|| async { Trouble::not_found("there is no such page") })
}

/// Needs no cluster.
pub fn is_open(path: &str) -> bool {
    path.starts_with("/assets/")
}

/// Pages for those who have no connection yet, or want none any more.
pub fn is_login(path: &str) -> bool {
    path == LOGIN || path == "/logout"
}

#[derive(Template)]
#[template(path = "trouble.html")]
struct Failed<'a> {
    title: &'a str,
    message: &'a str,
    /// Whether it may go better in a moment.
    again: bool,
}

/// Who has to log in is led there, and back to `path` afterwards.
pub fn trouble(trouble: &Trouble, path: &str) -> Response {
    if trouble.status == StatusCode::UNAUTHORIZED && !is_login(path.split('?').next().unwrap_or_default()) {
        let ended = if trouble.message == ENDED { "&ended=true" } else { "" };
        return see_other(&format!("{LOGIN}?next={}{ended}", text::link(path)));
    }
    let again = trouble.status.is_server_error();
    let page = render(&Failed { title: trouble.title(), message: &trouble.message, again });
    (trouble.status, page.unwrap_or_else(|_| trouble.message.clone().into_response())).into_response()
}

fn render(template: &impl Template) -> Result<Response, Trouble> {
    let html = [(header::CONTENT_TYPE, "text/html; charset=utf-8")];
    Ok((html, template.render()?).into_response())
}

fn see_other(to: &str) -> Response {
    let mut response = StatusCode::SEE_OTHER.into_response();
    if let Ok(to) = HeaderValue::from_str(to) {
        response.headers_mut().insert(header::LOCATION, to);
    }
    response
}

/// A link to one of several pages of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pager {
    /// From 1 on.
    pub page: usize,
    pub pages: usize,
}

impl Pager {
    /// `asked` is held within what there is.
    pub fn new(asked: usize, items: usize, per_page: usize) -> Self {
        let pages = items.div_ceil(per_page).max(1);
        Self { page: asked.clamp(1, pages), pages }
    }

    pub fn cut<'a, T>(&self, items: &'a [T], per_page: usize) -> &'a [T] {
        let from = ((self.page - 1) * per_page).min(items.len());
        &items[from..items.len().min(from + per_page)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_lists() {
        let items: Vec<usize> = (0..201).collect();
        let last = Pager::new(99, items.len(), 100);
        assert_eq!((last.page, last.pages, last.cut(&items, 100)), (3, 3, &[200][..]));
        assert_eq!(Pager::new(0, 0, 100), Pager { page: 1, pages: 1 });
        assert!(Pager::new(1, 0, 100).cut(&items[..0], 100).is_empty());
    }
}
