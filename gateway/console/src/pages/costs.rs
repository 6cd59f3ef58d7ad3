use askama::Template;
use axum::response::Response;
use esker_client::native::{Bill, BillRow};

use super::top::Top;
use super::topics::{Asked, TOPICS_MAX};
use super::{Pager, render};
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "costs.html")]
struct Costs<'a> {
    top: Top,
    bill: &'a Bill,
    rows: &'a [BillRow],
    pager: Pager,
}

pub async fn show(caller: Caller, Params(asked): Params<Asked>) -> Result<Response, Trouble> {
    let bill = caller.link.bill().await?;
    let pager = Pager::new(asked.page, bill.rows.len(), TOPICS_MAX);
    let rows = pager.cut(&bill.rows, TOPICS_MAX);
    render(&Costs { top: Top::of(&caller, "costs").await, bill: &bill, rows, pager })
}
