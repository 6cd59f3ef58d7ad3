//! `esker cluster check`: whether a person is needed, for people, scripts and alerts without Prometheus.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow, bail};
use esker_metadata_core::conditions::{self, Code, Condition, Finding};
use esker_net::{Address, Pool, RpcError};
use esker_types::condition::{AskConditions, Conditions};
use esker_types::{ConditionInfo, ErrorCode, Role, Severity, Time, opcode};
use serde_json::json;

use super::{connect, quorum, table};
use crate::args::{Check, Connect, Quorum};

/// For a metadata node, when no gateway answers.
const ANSWER: Duration = Duration::from_secs(3);

pub async fn run(args: Check) -> Result<()> {
    let told = match by_gateway(&args.connect).await? {
        Ok(conditions) => conditions,
        Err(gateways) => match by_metadata(&args.quorum).await {
            Ok(told) => conditions::merge(told.into_iter().chain([no_gateway(&args.connect)])),
            Err(metadata) => bail!(
                "no node responds. Gateways (--server): {gateways}. Metadata nodes (--metadata, --tls-ca, \
                 --tls-cert, --tls-key): {metadata}"
            ),
        },
    };
    let counts = |condition: &&ConditionInfo| condition.severity() >= args.severity.into();
    let needed = told.iter().filter(counts).count();
    if args.output.json {
        let conditions: Vec<_> = told.iter().map(as_json).collect();
        println!("{}", json!({ "person_needed": needed > 0, "conditions": conditions }));
    } else {
        print!("{}", lines(&told));
    }
    match needed {
        0 if !args.output.json && told.is_empty() => println!("all is well"),
        0 => {}
        1 => bail!("1 condition needs operator action: look up its code in RUNBOOKS.md"),
        n => bail!("{n} conditions need operator action: look up their codes in RUNBOOKS.md"),
    }
    Ok(())
}

pub fn lines(conditions: &[ConditionInfo]) -> String {
    conditions.iter().map(|condition| format!("{}: {condition}\n    {}\n", condition.code, condition.harm)).collect()
}

/// The line at the top of the cluster's status.
pub fn headline(conditions: &[ConditionInfo]) -> String {
    match conditions {
        [] => "all is well".to_owned(),
        [one] => one.to_string(),
        [worst, others @ ..] => format!("{worst} ({} more: esker cluster check)", others.len()),
    }
}

pub fn as_json(condition: &ConditionInfo) -> serde_json::Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let since = i64::try_from(now).unwrap_or(i64::MAX).saturating_sub_unsigned(condition.age_ms);
    json!({ "code": condition.code, "severity": condition.severity().name(), "subject": condition.subject,
        "since": table::moment(since), "seconds": condition.age_ms / 1_000, "title": condition.title,
        "what": condition.what, "harm": condition.harm, "next": condition.next, "node": condition.node })
}

/// The inner error says why no gateway responded. A gateway that rejects the caller's identity is running, so that is the outer error.
async fn by_gateway(to: &Connect) -> Result<Result<Vec<ConditionInfo>, String>> {
    let is_rejection = |error: &esker_client::Error| error.code() == Some(ErrorCode::NotAuthorized);
    let client = match connect::connect(to).await {
        Ok(client) => client,
        Err(error) if error.downcast_ref().is_some_and(is_rejection) => return Err(error),
        Err(error) => return Ok(Err(error.to_string())),
    };
    Ok(match client.admin().check().await {
        Err(error) if is_rejection(&error) => return Err(error.into()),
        Ok(checked) => Ok(checked.conditions),
        Err(error) if error.code() == Some(ErrorCode::UnknownOpcode) => {
            Err("the gateway runs an older version, which does not report conditions: upgrade it".to_owned())
        }
        Err(error) => Err(error.to_string()),
    })
}

/// What those of the metadata nodes say that answer; why none does.
pub async fn by_metadata(quorum: &Quorum) -> Result<Vec<ConditionInfo>, String> {
    let pool = quorum::links(quorum, &quorum.metadata, false).await.map_err(|error| error.to_string())?;
    let asked = quorum.metadata.iter().map(|server| ask(&pool, server));
    let answers = futures_util::future::join_all(asked).await;
    let (told, silent): (Vec<_>, Vec<_>) = answers.into_iter().partition(Result::is_ok);
    if told.is_empty() {
        let silent: Vec<String> = silent.into_iter().filter_map(Result::err).collect();
        return Err(silent.join("; "));
    }
    Ok(told.into_iter().flatten().flatten().collect())
}

async fn ask(pool: &Pool, server: &str) -> Result<Vec<ConditionInfo>, String> {
    let address: Address = server.parse().map_err(|error| format!("{server}: {error}"))?;
    let asked =
        pool.ask::<Conditions>(&address, Role::Metadata, opcode::CONDITIONS, &AskConditions { events: false }, ANSWER);
    match asked.await {
        Ok(answer) => Ok(answer.conditions),
        Err(RpcError::Remote(info)) if info.error_code() == Some(ErrorCode::UnknownOpcode) => {
            Err(format!("{server} runs an older version, which does not report conditions: upgrade it"))
        }
        Err(error) => Err(format!("{server}: {}", anyhow!(error))),
    }
}

/// Metadata may not miss them yet, or they are there and out of our reach: either way somebody must look.
fn no_gateway(to: &Connect) -> ConditionInfo {
    let what = format!("no gateway responds at {}; this report is from the metadata nodes", to.server.join(", "));
    let finding = Finding::new(Code::NoOwner, "gateways", what).severity(Severity::Page);
    let finding = finding.next("Start gateways, or pass a running one with --server");
    Condition { finding, since: Time::ZERO }.told(Time::ZERO, "esker cluster check")
}
