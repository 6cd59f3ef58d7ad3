//! The console as a browser and as programs meet it, on real clusters.

mod daily;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use esker_bench::cluster::{Cluster, Signal, Spec, ports};
use esker_bench::wait::{until, until_ok};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use crate::cluster::World;
use crate::support::{ESKER, Standalone, refused};

/// What somebody has typed wherever the console shows text of others.
const EVIL: &str = "<img src=x onerror=alert(1)>";

/// Keeps a cookie, as browsers do.
struct Browser {
    address: String,
    cookie: Option<String>,
    /// The loopback address that it connects from.
    source: [u8; 4],
}

struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    fn header(&self, name: &str) -> Option<&str> {
        let pairs = self.head.lines().filter_map(|line| line.split_once(": "));
        pairs.filter(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value).next()
    }

    /// The hidden field that shows that a form is ours.
    fn token(&self) -> String {
        let rest = self.body.split_once("name=\"token\" value=\"").expect("a form").1;
        rest.split_once('"').expect("its value").0.to_owned()
    }
}

impl Browser {
    fn new(address: &str) -> Self {
        Self { address: address.to_owned(), cookie: None, source: [127, 0, 0, 1] }
    }

    fn connect(&self) -> std::io::Result<TcpStream> {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind((self.source, 0).into())?;
        let connecting = socket.connect(self.address.parse().expect("an address"));
        let stream = tokio::runtime::Handle::current().block_on(connecting)?.into_std()?;
        stream.set_nonblocking(false).map(|()| stream)
    }

    fn ask(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let mut request =
            format!("{method} {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
        if !headers.iter().any(|(name, _)| *name == "Host") {
            request += &format!("Host: {}\r\n", self.address);
        }
        for (name, value) in headers {
            request += &format!("{name}: {value}\r\n");
        }
        if let Some(cookie) = &self.cookie {
            request += &format!("Cookie: {cookie}\r\n");
        }
        let mut stream = self.connect().expect("the console listens");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
        stream.write_all(format!("{request}\r\n{body}").as_bytes()).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("text");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        let answer = Answer { status, head: head.to_owned(), body: body.to_owned() };
        if let Some(cookie) = answer.header("set-cookie") {
            self.cookie = cookie.split(';').next().map(str::to_owned);
        }
        answer
    }

    fn get(&mut self, path: &str) -> Answer {
        self.ask("GET", path, &[], "")
    }

    /// Sends a form of ours.
    fn send(&mut self, path: &str, fields: &[(&str, &str)]) -> Answer {
        let origin = format!("http://{}", self.address);
        let escape = |text: &str| -> String { text.bytes().map(|byte| format!("%{byte:02x}")).collect() };
        let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", escape(value))).collect();
        self.ask("POST", path, &[("Origin", &origin)], &fields.join("&"))
    }

    fn call(&mut self, path: &str, body: &Value) -> Answer {
        self.ask("POST", path, &[("X-Esker-Request", "1")], &body.to_string())
    }

    /// The line at the top of all pages, without its link.
    fn top(&mut self) -> String {
        let page = self.get("/").body;
        let rest = page.split_once("id=\"health\"").and_then(|(_, rest)| rest.split_once("<p>")).expect("the line").1;
        rest.split(['<', '\n']).next().expect("its text").trim().to_owned()
    }
}

fn http(broker: &Standalone) -> String {
    broker.address("http")
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_shows_what_is_in_it_and_text_stays_text() {
    let broker = Standalone::start(&[]).await;
    block_in_place(|| {
        let mut browser = Browser::new(&http(&broker));
        assert!(browser.get("/").body.contains("Your first record"));
        broker.ok(&["topic", "create", "notes", "--partitions", "2"]);
        let mut produce = broker.command(&["produce", "notes", "--partition", "1", "--key-delimiter", "|"]);
        let mut produce = produce.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
        let lines = format!("{EVIL}|{{\"a\":\"{EVIL}\"}}\n\u{202e}|bidi\n");
        produce.stdin.take().expect("piped").write_all(lines.as_bytes()).expect("written");
        assert!(produce.wait().expect("ends").success());
        broker.ok(&["consume", "notes", "--group", EVIL, "--from", "earliest", "--to-end"]);

        // No setting of a topic takes such text.
        let described: serde_json::Value =
            serde_json::from_slice(&broker.ok(&["topic", "describe", "notes", "--json"])).expect("JSON");
        let keys = described["settings"].as_object().expect("settings").keys().map(String::as_str);
        for key in keys.chain([EVIL, "message.format.version", "leader.replication.throttled.replicas"]) {
            assert!(
                !broker.run(&["topic", "alter", "notes", "--config", &format!("{key}={EVIL}")]).status.success(),
                "{key}"
            );
        }

        let messages = browser.get("/topics/notes/messages?partition=1");
        assert!(messages.body.contains("&lt;img src=x onerror") && messages.body.contains("\\u{202e}"));
        let group = "%3Cimg%20src%3Dx%20onerror%3Dalert%281%29%3E";
        let pages = ["/", "/topics", "/topics/notes", "/groups", "/nodes", "/costs", "/conditions", "/events"]
            .map(str::to_owned);
        let pages = pages.into_iter().chain([
            "/topics/notes/messages?partition=1".to_owned(),
            format!("/topics/notes/messages?partition=1&from={group}"),
            format!("/topics?q={group}"),
            format!("/topics/{group}"),
            format!("/group?name={group}"),
            format!("/node?role=gateway&name={group}"),
            "/node?role=gateway&name=gateway-1".to_owned(),
            format!("/group/reset?name={group}&to=oldest"),
            format!("/login?next={group}"),
        ]);
        for page in pages {
            let answer = browser.get(&page);
            assert!(!answer.body.contains("<img src=x"), "{page}");
            assert!(answer.status < 500, "{page}: {} {}", answer.status, answer.body);
            assert!(
                answer.header("content-security-policy").is_some_and(|policy| policy.starts_with("default-src 'none'"))
            );
        }
        let file = browser.get("/topics/notes/bytes?partition=1&offset=0");
        assert!(file.header("content-disposition").is_some_and(|as_file| as_file.starts_with("attachment")));
        let records = browser.get("/api/v1/topics/notes/records?partition=1&from=oldest&max=1").json();
        assert_eq!((&records["records"][0]["key"], &records["next"]), (&json!(EVIL), &json!(1)));

        // A group is set back as its preview says.
        let preview = browser.get(&format!("/group/reset?name={group}&to=oldest"));
        assert!(preview.body.contains("2 again"), "{}", preview.body);
        let token = preview.token();
        let plan = "notes 1 0\n";
        let fields = [("token", token.as_str()), ("name", EVIL), ("plan", plan)];
        assert_eq!(browser.send("/group/reset", &fields[1..]).status, 403, "without its token it is not our form");
        assert_eq!(browser.send("/group/reset", &fields).status, 200);
        let told = browser.get(&format!("/api/v1/groups?name={group}")).json();
        assert_eq!(told["lag"], 2, "{told}");

        // What was there before the console goes on as it was, whatever name it is asked by.
        for path in ["/healthz", "/readyz", "/metrics"] {
            let answer = browser.ask("GET", path, &[("Host", "evil.example")], "");
            assert_eq!((answer.status, answer.header("content-security-policy")), (200, None), "{path}");
        }
        assert_eq!(browser.ask("GET", "/", &[("Host", "evil.example")], "").status, 421);
        assert_eq!(browser.ask("POST", "/api/v1/groups/reset", &[], "{}").status, 403);
        assert_eq!(browser.call("/api/v1/groups/reset", &json!({ "group": 1 })).status, 400);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn where_a_login_is_wanted_everybody_has_his_own_rights() {
    let broker = Standalone::start(&["--set", "gateway.quic.login=[\"scram-sha-512\"]"]).await;
    let password = broker.folder.path().join("password");
    std::fs::write(&password, "open sesame\n").expect("written");
    let password = password.to_string_lossy().into_owned();
    block_in_place(|| {
        broker.ok(&["user", "set", "ann", "--new-password-file", &password]);
        broker.ok(&["topic", "create", "hers"]);
        broker.ok(&["topic", "create", "others"]);
        broker.ok(&["acl", "allow", "User:ann", "read", "topic:hers"]);
        let mut browser = Browser::new(&http(&broker));
        let led = browser.get("/topics?q=h");
        assert_eq!((led.status, led.header("location")), (303, Some("/login?next=%2Ftopics%3Fq%3Dh")));
        assert_eq!(browser.get("/api/v1/topics").status, 401);

        let token = browser.get("/login").token();
        let log_in = |browser: &mut Browser, password: &str| {
            let fields =
                [("token", token.as_str()), ("user", "ann"), ("password", password), ("next", "//evil.example")];
            browser.send("/login", &fields)
        };
        assert_eq!(log_in(&mut browser, "guess").status, 401);
        assert_eq!(browser.cookie, None);
        let done = log_in(&mut browser, "open sesame");
        assert_eq!((done.status, done.header("location")), (303, Some("/")), "{}", done.body);
        let cookie = done.header("set-cookie").expect("a session");
        assert!(["HttpOnly", "SameSite=Strict", "Max-Age=43200"].iter().all(|word| cookie.contains(word)), "{cookie}");
        until("rules are known", || browser.get("/api/v1/topics").json()["found"] == 1);
        let topics = browser.get("/topics").body;
        assert!(topics.contains("hers") && !topics.contains("others") && topics.contains("ann"), "{topics}");
        assert_eq!(browser.get("/topics/others").status, 403);
        assert_eq!(browser.get("/nodes").status, 403, "the cluster is not hers to see");

        // Programs show their password each time: this is `ann:open sesame`.
        let basic = [("Authorization", "Basic YW5uOm9wZW4gc2VzYW1l")];
        let mut program = Browser::new(&http(&broker));
        assert_eq!(program.ask("GET", "/api/v1/topics", &basic, "").json()["found"], 1);
        for wrong in ["Basic YW5uOm9wZW4=", "Basic x", "Bearer x", "x"] {
            assert_eq!(program.ask("GET", "/api/v1/topics", &[("Authorization", wrong)], "").status, 401, "{wrong}");
        }

        // An administrator sees who tried what. This is `root:open sesame`.
        broker.ok(&["user", "set", "root", "--new-password-file", &password, "--admin", "true"]);
        let root = [("Authorization", "Basic cm9vdDpvcGVuIHNlc2FtZQ==")];
        until_ok("the guess is told", || match program.ask("GET", "/events", &root, "").body {
            page if page.contains("<strong>User:ann</strong> failed to authenticate") => Ok(()),
            page => Err(page),
        });

        // Who is deleted is out here as well.
        broker.ok(&["user", "delete", "ann"]);
        until_ok("the session is over", || match browser.get("/topics/hers") {
            answer if answer.header("location").is_some_and(|to| to.starts_with("/login")) => Ok(()),
            answer => Err(format!("{} {}", answer.status, answer.body)),
        });
        until("so is the program's", || program.ask("GET", "/api/v1/topics", &basic, "").status == 401);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn host_acls_see_the_browser_and_a_proxy_can_terminate_tls() {
    let (login, url) = ("gateway.quic.login=[\"scram-sha-512\"]", "gateway.console.public-url=https://esker.example");
    let broker = Standalone::start(&["--set", login, "--set", url]).await;
    let password = broker.folder.path().join("password");
    std::fs::write(&password, "secret").expect("written");
    block_in_place(|| {
        broker.ok(&["user", "set", "ann", "--new-password-file", &password.to_string_lossy()]);
        broker.ok(&["topic", "create", "orders"]);
        broker.ok(&["acl", "allow", "User:ann", "read", "topic:orders"]);
        broker.ok(&["acl", "deny", "User:ann", "all", "topic:orders", "--host", "127.0.0.2"]);
        let from = |source| Browser { source, ..Browser::new(&http(&broker)) };
        let (mut allowed, mut denied) = (from([127, 0, 0, 1]), from([127, 0, 0, 2]));
        let basic = [("Authorization", "Basic YW5uOnNlY3JldA==")];
        assert_eq!(allowed.ask("GET", "/api/v1/topics", &basic, "").json()["found"], 1);
        assert_eq!(denied.ask("GET", "/api/v1/topics", &basic, "").json()["found"], 0);

        let token = allowed.get("/login").token();
        let form = format!("token={token}&user=ann&password=secret");
        // A proxy either keeps the Host header or rewrites it.
        for host in ["esker.example", &http(&broker)] {
            let mut log_in = |origin| {
                allowed.cookie = None;
                allowed.ask("POST", "/login", &[("Host", host), ("Origin", origin)], &form)
            };
            assert_eq!(log_in("https://other.example").status, 403);
            let done = log_in("https://esker.example");
            assert!(done.header("set-cookie").is_some_and(|cookie| cookie.ends_with("; Secure")), "{}", done.head);
        }
        assert_eq!(allowed.get("/api/v1/topics").status, 200);
        denied.cookie = allowed.cookie.clone();
        assert_eq!(denied.get("/api/v1/topics").status, 401, "a session does not move to another address");
        assert_eq!(allowed.ask("GET", "/login", &[("Host", "other.example")], "").status, 421);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_login_form_accepts_a_token() {
    use base64::Engine;
    use ring::signature::{Ed25519KeyPair, KeyPair};

    let encode = |bytes: &[u8]| base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let key = Ed25519KeyPair::generate_pkcs8(&ring::rand::SystemRandom::new()).expect("a key");
    let key = Ed25519KeyPair::from_pkcs8(key.as_ref()).expect("a key");
    let folder = tempfile::tempdir().expect("temporary folder");
    let jwks = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key().as_ref()) }] });
    std::fs::write(folder.path().join("keys"), jwks.to_string()).expect("written");
    let keys = format!("gateway.tokens.keys={}", folder.path().join("keys").display());
    let settings =
        ["gateway.quic.login=[\"oauthbearer\"]", &keys, "gateway.tokens.issuer=id", "gateway.tokens.audience=esker"];
    let broker = Standalone::start(&settings.map(|setting| ["--set", setting]).concat()).await;
    let claims = br#"{"sub":"ann","iss":"id","aud":"esker","exp":99999999999}"#;
    let signed = format!("{}.{}", encode(br#"{"alg":"EdDSA"}"#), encode(claims));
    let bearer = format!("{signed}.{}", encode(key.sign(signed.as_bytes()).as_ref()));
    block_in_place(|| {
        // No user exists, so the gateway must first create the secret for forwarded addresses.
        broker.ok(&["topic", "create", "orders"]);
        broker.ok(&["acl", "allow", "User:ann", "read", "topic:orders", "--host", "127.0.0.2"]);
        let mut browser = Browser { source: [127, 0, 0, 2], ..Browser::new(&http(&broker)) };
        let token = browser.get("/login").token();
        assert_eq!(browser.send("/login", &[("token", &token), ("bearer", &signed)]).status, 401);
        assert_eq!(browser.send("/login", &[("token", &token), ("bearer", &bearer)]).status, 303);
        assert_eq!(browser.get("/api/v1/topics").json()["found"], 1);
        assert!(broker.ok(&["user", "list", "--json"]).is_empty());
    });
}

/// `esker console` as a process of its own.
struct Beside {
    process: Child,
    browser: Browser,
}

impl Beside {
    fn start(world: &World) -> Self {
        let mut command = Command::new(ESKER);
        command.args(["console", "--listen", "127.0.0.1:0"]).stderr(Stdio::piped());
        command.env("ESKER_SERVER", world.cluster.servers().join(",")).env("ESKER_CA", world.cluster.ca());
        let mut process = command.spawn().expect("starts");
        let mut line = String::new();
        BufReader::new(process.stderr.take().expect("piped")).read_line(&mut line).expect("a line");
        let address = line.split_once("http://").and_then(|(_, rest)| rest.split(' ').next()).expect("its address");
        Self { browser: Browser::new(address), process }
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_says_what_the_command_line_says_and_moves_partitions() {
    let mut world = World::start(1, 3, 2).await;
    let mut beside = block_in_place(|| {
        let mut beside = Beside::start(&world);
        world.esker_ok(&["topic", "create", "moved"]);
        let owner = world.json_lines(&["partition", "list", "moved", "--json"])[0]["owner"].clone();
        let (from, to) = if owner == "gateway-1" { ("gateway-1", "gateway-2") } else { ("gateway-2", "gateway-1") };
        let page = beside.browser.get("/topics/moved");
        assert!(page.body.contains(&format!("<option>{to}</option>")), "{}", page.body);
        let token = page.token();
        let done = beside.browser.send("/topics/moved/move", &[("token", &token), ("partition", "0"), ("to", to)]);
        assert!(done.status == 200 && done.body.contains(&format!("{to} is now the leader")), "{}", done.body);
        let back = beside.browser.call("/api/v1/topics/moved/move", &json!({ "partition": 0, "to": from }));
        assert_eq!((&back.json()["from"], &back.json()["to"]), (&json!(to), &json!(from)));
        until("all is well", || beside.browser.top() == "All is well");
        beside
    });
    for bookie in ["bookie-1", "bookie-3"] {
        world.cluster.signal(bookie, Signal::Kill).await.expect("killed");
    }
    // But for its age, which grows from one question to the next.
    let ageless = |line: &str| {
        line.split_once(" for ")
            .map(|(title, rest)| (title.to_owned(), rest.split_once(": ").map(|(_, what)| what.to_owned())))
    };
    block_in_place(|| {
        until_ok("both say what to do first", || {
            let status = String::from_utf8(world.esker_ok(&["cluster", "status"])).expect("UTF-8");
            let status =
                status.lines().next().expect("a line").split(" (").next().expect("the first of them").to_owned();
            let top = beside.browser.top();
            let same = ageless(&status).is_some() && ageless(&status) == ageless(&top);
            if same && top.contains("Start bookie-1 and bookie-3") { Ok(()) } else { Err(format!("{status} | {top}")) }
        });
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_has_a_console_if_told_so_and_never_in_the_open() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let address = format!("127.0.0.1:{}", ports::free(1).expect("a free port")[0]);
    let settings = vec![format!("gateway.console.listen={address}")];
    let data = folder.path().join("cluster");
    let spec = Spec { metadata: 1, bookies: 1, gateways: 1, data, esker: ESKER.into(), settings };
    let mut cluster = Cluster::start(spec).await.expect("the cluster comes up");
    block_in_place(|| {
        let mut browser = Browser::new(&address);
        let nodes = until_ok("it answers", || match browser.get("/api/v1/nodes") {
            answer if answer.status == 200 => Ok(answer.json()),
            answer => Err(answer.body),
        });
        assert_eq!(nodes["gateways"][0]["name"], "gateway-1");
    });
    cluster.stop_all().await.expect("stops by itself");
    let run = |args: &[&str]| Command::new(ESKER).args(args).output().expect("starts");
    refused(run(&["gateway", "--set", "gateway.console.listen=0.0.0.0:8084"]), 1, &["console.cert", "127.0.0.1"]);
    refused(run(&["console", "--listen", "0.0.0.0:8084"]), 1, &["certificate", "127.0.0.1"]);
}
