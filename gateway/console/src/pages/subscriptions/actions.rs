//! Creates, redrives, skips, resets and deletes subscriptions.

use std::time::{Duration, SystemTime};

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use esker_client::{Error, OffsetChange, RedriveOptions, Start};
use esker_display::start::typed;
use esker_display::text::{count, link, number};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::Name;
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::pages::sheet::{Cell, Field, Panel, Sheet, Table, rejected};
use crate::pages::{group, render, see_other, settings, tabs};
use crate::scan::Cursor;
use crate::trouble::Trouble;

/// Redrives that run at once, for all users.
static REDRIVES: Semaphore = Semaphore::const_new(4);
/// How long the page waits for a redrive, and how long the redrive can run.
const REDRIVE_WAIT: Duration = Duration::from_secs(10);
const REDRIVE_MAX: Duration = Duration::from_secs(600);

pub fn creation(topic: &str) -> Panel {
    let modes = [
        ("", "default (shared): no order"),
        ("key", "key: in order per key"),
        ("failover", "failover: one active consumer per partition"),
        ("exclusive", "exclusive: one consumer per partition"),
    ];
    Panel::new("New subscription", "/create-subscription", "Create subscription").fields([
        Field::text("topic", "Topic").value(topic).required(),
        Field::text("name", "Name").required().hint("Subscriptions with the same name share their configs."),
        Field::text("from", "Start at").placeholder("newest").hint("oldest, newest, 2026-01-31 12:00 or -2h."),
        Field::select("config.esker.mode", "Mode", &modes),
        Field::text("config.esker.filter", "Header filter")
            .hint("For example: tag in (de, fr). Other records are skipped."),
        Field::area("configs", "Other configs")
            .placeholder("share.delivery.count.limit=5")
            .hint("One KEY=VALUE per line."),
    ])
}

async fn sheet(caller: &Caller, title: String) -> Sheet {
    Sheet::new(caller, "subscriptions", title).await.under("Subscriptions", "/subscriptions")
}

async fn creation_sheet(caller: &Caller) -> Result<Sheet, Trouble> {
    Ok(sheet(caller, "Create a subscription".to_owned()).await.panel(creation("")))
}

pub async fn new(caller: Caller) -> Result<Response, Trouble> {
    render(&creation_sheet(&caller).await?)
}

pub async fn create(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let (topic, name) = (form.text("topic"), form.text("name"));
    let created = async {
        let configs = settings::changed_configs(&form)?;
        let configs: Vec<(&str, &str)> = configs.iter().map(|(key, value)| (*key, value.as_str())).collect();
        match caller
            .link
            .client
            .admin()
            .create_subscription(topic, name, position(form.text("from"))?, &configs)
            .await?
        {
            true => Ok(()),
            false => Err(Trouble::new(StatusCode::CONFLICT, format!("subscription {topic}/{name} already exists"))),
        }
    };
    match created.await {
        Ok(()) => Ok(see_other(&tabs::subscription_url(topic, name, ""))),
        Err(trouble) => rejected(trouble, &form, creation_sheet(&caller)).await,
    }
}

fn position(text: &str) -> Result<Start, Trouble> {
    Ok(typed(text, SystemTime::now()).map_err(Trouble::bad)?.unwrap_or(Start::Latest))
}

pub async fn show(caller: Caller, Params(which): Params<Name>) -> Result<Response, Trouble> {
    render(&actions(&caller, &which).await?)
}

async fn actions(caller: &Caller, which: &Name) -> Result<Sheet, Trouble> {
    let info = caller.link.client.admin().describe_subscription(&which.topic, &which.name).await?;
    let mut sheet =
        sheet(caller, super::title(&info)).await.tabs(tabs::of_subscription(&which.topic, &which.name, "/actions"));
    let delete = Panel::new("Delete", which.url("/delete"), "Delete subscription")
        .fields([Field::check("confirm", "I understand that this cannot be undone").required()])
        .dangerous();
    if info.kind == "timers" {
        let sheet = sheet.intro("To cancel a timer, produce a record with the header esker.cancels and its offset.");
        return Ok(
            sheet.panel(delete.intro("Discards all pending timers. Remove esker.forward.to from the topic first."))
        );
    }
    if !info.dead_letter_topic.is_empty() {
        let causes: Vec<_> = [("", "all")]
            .into_iter()
            .chain(esker_client::native::DEAD_LETTER_CAUSES.map(|cause| (cause, cause)))
            .collect();
        let republish = "If an original was deleted, produce its dead letter to the topic, for all consumers";
        let redrive = Panel::new("Redrive", which.url("/redrive"), "Redrive dead letters")
            .intro("Delivers the dead letters to this subscription again. Other consumers do not receive them.");
        sheet = sheet
            .panel(redrive.fields([Field::select("cause", "Cause", &causes), Field::check("republish", republish)]));
    }
    let skip = Panel::new("Skip", which.url("/skip"), "Skip record")
        .intro("Acknowledges one record without processing it. The overview shows each partition's oldest offset.")
        .fields([Field::text("partition", "Partition").required(), Field::text("offset", "Offset").required()]);
    let reset = Panel::new("Reset", which.url("/preview"), "Show what would change")
        .intro("Replays records, or skips the backlog.")
        .fields([
            Field::text("to", "Reset to").required().hint("oldest, newest, an offset, 2026-01-31 12:00 or -2h."),
            Field::text("partitions", "Partitions").placeholder("all, or 0,2-5"),
        ]);
    let delete = match info.kind == "share" {
        true => {
            Panel { action: format!("/group/delete?name={}", link(&info.name)), button: "Delete share group", ..delete }
                .intro("Deletes the group's acknowledgements in all its topics. It must have no members.")
        }
        false => delete.intro("Deletes its acknowledgements. Retention no longer keeps its backlog."),
    };
    Ok(sheet.panel(skip).panel(reset).panel(delete))
}

/// The forms again, below the outcome of one of them.
async fn outcome(
    caller: &Caller,
    which: &Name,
    form: &Form,
    result: Result<String, Trouble>,
) -> Result<Response, Trouble> {
    match result {
        Ok(notice) => render(&actions(caller, which).await?.notice(notice, "Show the backlog", which.url(""))),
        Err(trouble) => rejected(trouble, form, actions(caller, which)).await,
    }
}

pub async fn redrive(
    caller: Caller,
    Params(which): Params<Name>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let mut options = RedriveOptions::default();
    (options.cause, options.republish) =
        (form.is_on("cause").then(|| form.text("cause").to_owned()), form.is_on("republish"));
    let result = run_redrive(&caller, which.clone(), options).await;
    outcome(&caller, &which, &form, result).await
}

async fn run_redrive(caller: &Caller, which: Name, options: RedriveOptions) -> Result<String, Trouble> {
    let later = |why: &str| Trouble::new(StatusCode::SERVICE_UNAVAILABLE, format!("{why}; try again"));
    let turn = REDRIVES.try_acquire().map_err(|_| later("too many redrives are running"))?;
    let link = caller.link.clone();
    let running = tokio::spawn(async move {
        let _turn = turn;
        let result = timeout(REDRIVE_MAX, link.client.admin().redrive(&which.topic, &which.name, options)).await;
        link.refresh_lists();
        if !matches!(result, Ok(Ok(_))) {
            tracing::info!(topic = which.topic, subscription = which.name, ?result, "a redrive did not finish");
        }
        result.ok()
    });
    let Ok(result) = timeout(REDRIVE_WAIT, running).await else {
        return Ok(
            "The redrive continues for up to 10 minutes. Repeat it if dead letters remain after that.".to_owned()
        );
    };
    let done =
        result.ok().flatten().ok_or_else(|| later("the redrive was interrupted"))?.map_err(|error| match error {
            Error::Config(why) => Trouble::bad(why),
            error => error.into(),
        })?;
    let summary = format!("{} redriven, {} republished.", number(done.redriven), number(done.republished));
    if done.gone > 0 {
        let message = format!(
            "{summary} No original record is left for {}: select the option below.",
            count(done.gone, "dead letter")
        );
        return Err(Trouble::new(StatusCode::CONFLICT, message));
    }
    Ok(summary)
}

pub async fn skip(
    caller: Caller,
    Params(which): Params<Name>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let skipped = async {
        // Tables show offsets with commas.
        let parsed =
            form.text("partition").parse::<u32>().ok().zip(form.text("offset").replace(',', "").parse::<i64>().ok());
        let (partition, offset) = parsed.ok_or_else(|| Trouble::bad("partition and offset must be whole numbers"))?;
        match caller.link.client.admin().skip_record(&which.topic, &which.name, partition, offset).await? {
            true => Ok(format!("Offset {offset} of partition {partition} is skipped.")),
            false => Err(Trouble::bad(format!("offset {offset} of partition {partition} is not in the backlog"))),
        }
    };
    outcome(&caller, &which, &form, skipped.await).await
}

async fn plan(caller: &Caller, Name { topic, name }: &Name, form: &Form) -> Result<Vec<OffsetChange>, Trouble> {
    let (admin, mut partitions) = (caller.link.client.admin(), Vec::new());
    if form.is_on("partitions") {
        let all = admin.describe_subscription(topic, name).await?.partitions;
        let selected = Cursor::select(form.text("partitions"), all).map_err(Trouble::bad)?;
        partitions.extend(selected.0.iter().map(|span| span.partition));
    }
    Ok(admin.plan_subscription_reset(topic, name, position(form.text("to"))?, &partitions).await?.moves)
}

pub async fn preview(
    caller: Caller,
    Params(which): Params<Name>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let moves = match plan(&caller, &which, &form).await {
        Ok(moves) => moves,
        Err(trouble) => return outcome(&caller, &which, &form, Err(trouble)).await,
    };
    let row = |m: &OffsetChange| {
        vec![
            Cell::text(m.partition.to_string()),
            Cell::figure(m.from, number),
            Cell::number(m.to),
            Cell::text(group::change(m)),
        ]
    };
    let table = Table::plain("partition", &["Partition", "From", "To", "Offsets"], moves.iter().map(row).collect());
    // Exactly these offsets are set, whatever is produced in the meantime.
    let plan = moves.iter().map(|m| format!("{}:{}", m.partition, m.to)).collect::<Vec<_>>().join(" ");
    let panel = Panel::new("Confirm", which.url("/reset"), "Reset subscription")
        .intro("Records before the new offsets count as acknowledged. All others are delivered again.")
        .fields([Field::hidden("plan", plan)])
        .dangerous();
    let sheet = sheet(&caller, format!("Reset to {}?", form.text("to"))).await.intro("Nothing has changed yet.");
    render(&sheet.under(&format!("{}/{}", which.topic, which.name), &which.url("")).table(table).panel(panel))
}

pub async fn reset(
    caller: Caller,
    Params(which): Params<Name>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let parse = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some(OffsetChange::new(&which.topic, partition.parse().ok()?, offset.parse().ok()?))
    };
    // A long topic name is rejected before it is copied for each partition.
    caller.link.client.admin().describe_subscription(&which.topic, &which.name).await?;
    let moves: Option<Vec<_>> = form.text("plan").split(' ').map(parse).collect();
    let moves = moves.ok_or_else(|| Trouble::bad("the plan does not parse"))?;
    match caller.link.client.admin().apply_subscription_reset(&which.topic, &which.name, &moves).await {
        // A redirect, so that reloading the page does not repeat the reset.
        Ok(()) => Ok(see_other(&which.url(""))),
        Err(error) => outcome(&caller, &which, &form, Err(error.into())).await,
    }
}

pub async fn delete(
    caller: Caller,
    Params(which): Params<Name>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    form.need("confirm")?;
    match caller.link.client.admin().delete_subscription(&which.topic, &which.name).await {
        Ok(()) => Ok(see_other("/subscriptions")),
        Err(error) => outcome(&caller, &which, &form, Err(error.into())).await,
    }
}
