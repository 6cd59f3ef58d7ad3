//! The table of console routes. Each request goes to a new console, so that no response is cached.

use std::net::SocketAddr;

use esker_console::{Console, Door};
use esker_metadata_core::rights::ResourceKind;
use esker_types::TopicId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::fixture::{Cluster, Fixture, GATEWAY, Setup};
use super::{Protocol, Reply, Row, check, row};
use crate::world::within;

struct Http {
    method: &'static str,
    /// As the router has it.
    route: &'static str,
    target: String,
    body: String,
}

/// In `query`, `{group}` stands for the fixture's group.
fn get(f: &Fixture, route: &'static str, query: &str) -> Http {
    let path = route.replace("{topic}", &f.topic()).replace("{name}", "style.css");
    Http {
        method: "get",
        route,
        target: format!("{path}{}", query.replace("{group}", &f.group())),
        body: String::new(),
    }
}

fn post(f: &Fixture, route: &'static str, body: String) -> Http {
    Http { method: "post", body, ..get(f, route, "") }
}

struct ConsoleRoutes;

impl Protocol for ConsoleRoutes {
    type Request = Http;

    fn name(request: &Http) -> String {
        format!("{} {}", request.method, request.route)
    }

    fn denial(_: ResourceKind) -> String {
        "403".to_owned()
    }

    async fn send(cluster: &mut Cluster, request: &Http) -> Reply {
        let server = Door::open("127.0.0.1:0", None).await.expect("listens");
        let console = Console::new(cluster.world.client_config(&[GATEWAY]), None, true).expect("a console");
        let (address, cancel) = (server.address(), CancellationToken::new());
        tokio::spawn(server.serve(console, cancel.clone()));
        let _stop = cancel.drop_guard();
        let mut body = request.body.clone();
        if request.method == "post" && !request.route.starts_with("/api/") {
            let (_, form) = exchange(address, "GET", "/login", "").await;
            let token = form.split(r#"name="token" value=""#).nth(1).and_then(|rest| rest.split('"').next());
            body = format!("{body}&token={}", token.expect("the form has a token"));
        }
        let (status, body) = exchange(address, &request.method.to_uppercase(), &request.target, &body).await;
        Reply { error: (status >= 400).then(|| status.to_string()), body }
    }
}

async fn exchange(address: SocketAddr, method: &str, target: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).await.expect("connects");
    let headers = format!("Host: {address}\r\nOrigin: http://{address}\r\nX-Esker-Request: 1\r\nConnection: close");
    let request = format!("{method} {target} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut response = String::new();
    within(stream.read_to_string(&mut response)).await.expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("headers");
    (head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), body.to_owned())
}

/// Method and path of every route, read from the routers' source.
fn routes() -> Vec<String> {
    let mut routes = Vec::new();
    for source in [include_str!("../../../console/src/pages/mod.rs"), include_str!("../../../console/src/api/mod.rs")] {
        let source = source.split("#[cfg(test)]").next().expect("the code");
        for rest in source.split(".route(").skip(1) {
            let (path, handlers) = rest.split_once(',').expect("a path and its handlers");
            let definition = source.split(&format!("const {}: &str = ", path.trim())).nth(1);
            let path = definition.unwrap_or(path).split('"').nth(1).expect("a literal or a constant");
            let handlers = handlers.trim_start().lines().next().expect("a line");
            let before = routes.len();
            let methods = ["get", "post", "put", "patch", "delete"].into_iter();
            routes.extend(
                methods
                    .filter(|method| handlers.contains(&format!("{method}(")))
                    .map(|method| format!("{method} {path}")),
            );
            assert!(routes.len() > before, "{path} has no known method");
        }
    }
    routes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_console_route_needs_exactly_the_acls_of_its_calls() {
    let rows = [pages(), topic_forms(), subscription_forms(), security_forms(), api()].into_iter().flatten().collect();
    check::<ConsoleRoutes>(&mut Cluster::start().await, rows, routes()).await;
}

fn pages() -> Vec<Row<Http>> {
    use Setup::{Nothing, Offsets, Topic};
    vec![
        row("", Nothing, |f| get(f, "/assets/{name}", "")),
        row("", Nothing, |f| get(f, "/login", "")),
        // A listener without SASL accepts any credentials.
        row("", Nothing, |f| post(f, "/login", "user=ann&password=secret".to_owned())),
        row("", Nothing, |f| post(f, "/logout", "next=/".to_owned())),
        row("Describe:Cluster", Nothing, |f| get(f, "/", "")).shows(|_| GATEWAY.to_owned()),
        row("Describe:Cluster", Nothing, |f| get(f, "/nodes", "")),
        row("DescribeConfigs:Cluster", Nothing, |f| get(f, "/node", "?role=gateway&name=none")).fails_with(404),
        row("Describe:Cluster", Nothing, |f| get(f, "/costs", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/conditions", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/events", "")).shows(|_| "since th".to_owned()),
        row("Describe:Topic", Topic, |f| get(f, "/topics", "")).shows(Fixture::topic),
        row("Describe:Topic", Topic, |f| get(f, "/topics/{topic}", "")),
        row("Describe:Topic DescribeConfigs:Topic", Topic, |f| get(f, "/topics/{topic}", ""))
            .shows(|_| "retention.ms".to_owned()),
        row("Alter:Cluster", Topic, |f| post(f, "/topics/{topic}/move", format!("partition=0&to={GATEWAY}"))),
        row("Read:Topic", Topic, |f| get(f, "/topics/{topic}/messages", "")),
        row("Read:Topic", Topic, |f| get(f, "/topics/{topic}/export", "")),
        row("Read:Topic", Topic, |f| get(f, "/topics/{topic}/bytes", "?partition=0&offset=0")),
        row("Describe:Group|Describe:Cluster", Offsets, |f| get(f, "/groups", "")).shows(Fixture::group),
        row("Describe:Group", Offsets, |f| get(f, "/group", "?name={group}")),
        row("Describe:Group Describe:Topic", Offsets, |f| get(f, "/group", "?name={group}")).shows(Fixture::topic),
        // Without Describe on the topic the group has no visible offsets, so there is nothing to preview.
        row("Describe:Group", Offsets, |f| get(f, "/group/reset", "?name={group}&to=latest")).fails_with(409),
        row("Describe:Group Describe:Topic", Setup::Subscription, |f| get(f, "/subscriptions", ""))
            .shows(Fixture::group),
        row("Describe:Group Describe:Topic", Setup::Subscription, |f| {
            get(f, "/subscription", &format!("?topic={}&name={{group}}", f.topic()))
        }),
        row("Read:Group Read:Topic", Offsets, |f| {
            post(f, "/group/reset", format!("name={}&plan={}+0+1", f.group(), f.topic()))
        }),
    ]
}

/// A form whose URL has a query.
fn post_to(f: &Fixture, route: &'static str, query: &str, body: &str) -> Http {
    Http { method: "post", body: body.to_owned(), ..get(f, route, query) }
}

fn deleted(f: &Fixture) -> String {
    format!("?name={}&id={}", f.topic(), TopicId(f.topic_id.0))
}

fn topic_forms() -> Vec<Row<Http>> {
    use Setup::{Deleted, Nothing, Offsets, Topic};
    vec![
        row("", Nothing, |f| get(f, "/status-line", "")),
        row("Read:Topic", Topic, |f| get(f, "/topics/{topic}/messages", "?q=PAY&from=1970-01-01"))
            .shows(|_| "payload".to_owned()),
        row("Read:Topic", Topic, |f| get(f, "/topics/{topic}/messages", "?cursor=0-0-&tail=true"))
            .shows(|_| "payload".to_owned()),
        row("", Nothing, |f| get(f, "/create-topic", "")),
        row("Create:Topic|Create:Cluster", Nothing, |f| post(f, "/create-topic", format!("name={}", f.topic()))),
        row("Describe:Topic DescribeConfigs:Topic", Topic, |f| get(f, "/topics/{topic}/settings", ""))
            .shows(|_| "retention.ms".to_owned()),
        row("AlterConfigs:Topic", Topic, |f| post(f, "/topics/{topic}/settings", "config.retention.ms=7d".to_owned())),
        row("Alter:Topic", Topic, |f| post(f, "/topics/{topic}/partitions", "partitions=2".to_owned())),
        row("Delete:Topic|Delete:Cluster", Topic, |f| {
            post(f, "/topics/{topic}/delete", format!("confirm={}", f.topic()))
        }),
        row("Describe:Topic|Delete:Cluster", Deleted, |f| get(f, "/deleted-topics", "")).shows(Fixture::topic),
        row("", Nothing, |f| get(f, "/undelete", &deleted(f))),
        row("Delete:Topic|Delete:Cluster Create:Topic|Create:Cluster", Deleted, |f| {
            post_to(f, "/undelete", &deleted(f), "as=")
        }),
        row("Describe:Topic", Topic, |f| get(f, "/topics/{topic}/deletions", "")),
        row("Alter:Topic", Topic, |f| post(f, "/topics/{topic}/deletions", "confirm=on".to_owned())),
        row("Alter:Topic Delete:Topic", Topic, |f| post(f, "/topics/{topic}/undelete-records", "skip=on".to_owned())),
        row("Describe:Topic", Topic, |f| get(f, "/topics/{topic}/produce", "")),
        row("Write:Topic", Topic, |f| post(f, "/topics/{topic}/produce", "value=hello".to_owned())),
        row("", Nothing, |f| get(f, "/group/delete", "?name={group}")),
        row("Delete:Group", Offsets, |f| post_to(f, "/group/delete", "?name={group}", "")),
    ]
}

fn subscription(f: &Fixture) -> String {
    format!("?topic={}&name={}", f.topic(), f.group())
}

fn subscription_forms() -> Vec<Row<Http>> {
    use Setup::{Nothing, Offsets, Subscription, Topic};
    vec![
        row("Describe:Group Describe:Topic", Subscription, |f| get(f, "/topics/{topic}/consumers", ""))
            .shows(Fixture::group),
        row("Describe:Group Describe:Topic", Offsets, |f| get(f, "/topics/{topic}/consumers", ""))
            .shows(Fixture::group),
        row("", Nothing, |f| get(f, "/create-subscription", "")),
        row("Alter:Topic Read:Group", Topic, |f| post(f, "/create-subscription", subscription(f)[1..].to_owned())),
        row("Describe:Group Describe:Topic", Subscription, |f| get(f, "/subscription/actions", &subscription(f))),
        row("Describe:Group Describe:Topic", Subscription, |f| {
            post_to(f, "/subscription/preview", &subscription(f), "to=oldest")
        }),
        row("Read:Group Read:Topic", Subscription, |f| post_to(f, "/subscription/reset", &subscription(f), "plan=0:0")),
        // The record is already acknowledged.
        row("Read:Group Read:Topic", Subscription, |f| {
            post_to(f, "/subscription/skip", &subscription(f), "partition=0&offset=0")
        })
        .fails_with(400),
        // The fixture's ACLs do not cover the dead-letter topic.
        row("", Subscription, |f| post_to(f, "/subscription/redrive", &subscription(f), "")).fails_with(403),
        row("Delete:Group Read:Topic", Subscription, |f| {
            post_to(f, "/subscription/delete", &subscription(f), "confirm=on")
        }),
    ]
}

fn security_forms() -> Vec<Row<Http>> {
    use Setup::Nothing;
    const ACL: &str = "?principal=User:bob&resource=2&pattern=3&name=orders&operation=3";
    vec![
        row("Describe:Cluster", Nothing, |f| get(f, "/users", "")),
        row("Alter:Cluster", Nothing, |f| post(f, "/users", "name=bob&password=secret".to_owned())),
        row("Describe:Cluster", Nothing, |f| get(f, "/user", "?name=bob")),
        row("Alter:Cluster", Nothing, |f| post_to(f, "/user", "?name=bob", "disabled=on")),
        row("Alter:Cluster", Nothing, |f| post_to(f, "/user/delete", "?name=bob", "confirm=on")),
        row("Describe:Cluster", Nothing, |f| get(f, "/acls", "")),
        row("Alter:Cluster", Nothing, |f| post(f, "/acls", "principal=User:bob&role=producer&topic=orders".to_owned())),
        // Each grant replaces all ACLs.
        row("Describe:Cluster", Nothing, |f| get(f, "/acls/delete", ACL)).fails_with(404),
        row("Alter:Cluster", Nothing, |f| post_to(f, "/acls/delete", ACL, "")),
        row("DescribeConfigs:Cluster", Nothing, |f| get(f, "/quotas", "")),
        row("AlterConfigs:Cluster", Nothing, |f| {
            post(f, "/quotas", "kind=user&name=bob&producer_byte_rate=1MB".to_owned())
        }),
        row("DescribeConfigs:Cluster", Nothing, |f| get(f, "/quota", "?user=bob")),
        row("AlterConfigs:Cluster", Nothing, |f| post_to(f, "/quota", "?user=bob", "consumer_byte_rate=1MB")),
        row("AlterConfigs:Cluster", Nothing, |f| post_to(f, "/quota", "?user=bob", "delete=on")),
    ]
}

fn reset(f: &Fixture, dry_run: bool) -> Http {
    let body = serde_json::json!({ "group": f.group(), "to": "latest", "topics": [f.topic()], "dry_run": dry_run });
    post(f, "/api/v1/groups/reset", body.to_string())
}

fn api() -> Vec<Row<Http>> {
    use Setup::{Nothing, Offsets, Topic};
    vec![
        row("", Nothing, |f| get(f, "/api/v1/openapi.json", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/api/v1/check", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/api/v1/nodes", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/api/v1/events", "")),
        row("Describe:Cluster", Nothing, |f| get(f, "/api/v1/bill", "")),
        row("Describe:Topic", Topic, |f| get(f, "/api/v1/topics", "")).shows(Fixture::topic),
        row("Describe:Topic", Topic, |f| get(f, "/api/v1/topics/{topic}/segments", "")),
        row("Read:Topic", Topic, |f| get(f, "/api/v1/topics/{topic}/records", "")),
        row("Alter:Cluster", Topic, |f| {
            post(f, "/api/v1/topics/{topic}/move", serde_json::json!({ "partition": 0, "to": GATEWAY }).to_string())
        }),
        row("Describe:Group|Describe:Cluster", Offsets, |f| get(f, "/api/v1/groups", "")).shows(Fixture::group),
        row("Describe:Group Describe:Topic", Offsets, |f| get(f, "/api/v1/groups", "?name={group}"))
            .shows(Fixture::topic),
        row("Describe:Group Describe:Topic", Offsets, |f| reset(f, true)),
        row("Read:Group Read:Topic", Offsets, |f| reset(f, false)),
    ]
}
