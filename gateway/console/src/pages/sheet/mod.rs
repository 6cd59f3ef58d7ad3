//! The page for administration: a table and forms, described as data.

mod panel;
mod table;

use askama::Template;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
pub use panel::{Field, Panel};
use serde::Deserialize;
pub use table::{Cell, Table};

use super::render;
use super::tabs::Tab;
use super::top::Top;
use crate::caller::Caller;
use crate::form::Form;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "sheet.html")]
pub struct Sheet {
    top: Top,
    title: String,
    /// The pages above this one: label and link.
    parents: Vec<(String, String)>,
    tabs: Vec<Tab>,
    intro: &'static str,
    /// The outcome of the last request, and a link that goes with it.
    notice: Option<String>,
    notice_link: Option<(&'static str, String)>,
    problem: Option<String>,
    table: Option<Table>,
    panels: Vec<Panel>,
}

/// The query of a page with a list.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Listing {
    pub q: String,
    pub page: usize,
    /// The label of a column, after a `-` for descending order.
    pub sort: String,
    /// Set by the redirect after a change. It selects a notice, and is never shown itself.
    pub done: String,
}

impl Sheet {
    /// `page` is the entry of the menu.
    pub async fn new(caller: &Caller, page: &'static str, title: impl Into<String>) -> Self {
        Self {
            top: Top::of(caller, page).await,
            title: title.into(),
            parents: Vec::new(),
            tabs: Vec::new(),
            intro: "",
            notice: None,
            notice_link: None,
            problem: None,
            table: None,
            panels: Vec::new(),
        }
    }

    pub fn under(mut self, label: &str, to: &str) -> Self {
        self.parents.push((label.to_owned(), to.to_owned()));
        self
    }

    pub fn tabs(self, tabs: Vec<Tab>) -> Self {
        Self { tabs, ..self }
    }

    pub fn intro(self, intro: &'static str) -> Self {
        Self { intro, ..self }
    }

    /// Shows the notice that `done` names, if any.
    pub fn done(self, done: &str, notices: &[(&str, &str)]) -> Self {
        let notice = notices.iter().find(|(name, _)| *name == done).map(|(_, notice)| (*notice).to_owned());
        Self { notice, ..self }
    }

    pub fn notice(self, notice: String, label: &'static str, to: String) -> Self {
        Self { notice: Some(notice), notice_link: Some((label, to)), ..self }
    }

    pub fn problem(self, problem: Option<String>) -> Self {
        Self { problem, ..self }
    }

    pub fn table(self, table: Table) -> Self {
        Self { table: Some(table), ..self }
    }

    pub fn panel(mut self, panel: Panel) -> Self {
        self.panels.push(panel);
        self
    }

    /// Puts what the user has typed back into the form that was sent.
    pub fn filled(mut self, form: &Form) -> Self {
        if let Some(panel) = self.panels.iter_mut().find(|panel| panel.title == form.text("form")) {
            panel.fill(form);
        }
        self
    }
}

/// Shows a form again with its input and the reason for its failure. A denial gets the usual error page.
pub async fn rejected(
    trouble: Trouble,
    form: &Form,
    sheet: impl Future<Output = Result<Sheet, Trouble>>,
) -> Result<Response, Trouble> {
    if matches!(trouble.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return Err(trouble);
    }
    let Ok(sheet) = sheet.await else { return Err(trouble) };
    let sheet = Sheet { problem: Some(trouble.message), ..sheet.filled(form) };
    Ok((trouble.status, render(&sheet)?).into_response())
}

/// A page without content. The script takes the cluster's health from it, where fetching the page itself again would
/// repeat a search or a form.
pub async fn status_line(caller: Caller) -> Result<Response, Trouble> {
    render(&Sheet::new(&caller, "", "Cluster health").await)
}
