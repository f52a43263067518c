//! Offers nodes with a memory limit twice what they can serve. The rates, the latencies and the
//! elections are printed, and fail no drill.

mod generator;

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

use self::generator::{Load, NUMBER, Pace, Tally};
use crate::fleet::binary_or_current;
use crate::ground::{alone, rest, size};
use crate::harness::TIMEOUT;
use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::http::socket::retry_interrupted;
use crate::harness::http::{Request, Response};
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose, unique};
use crate::harness::wait::until;
use crate::throttle::Throttle;

const MEMORY_BYTES: u64 = 640 * 1024 * 1024;
const SETTINGS: [(&str, &str); 7] = [
    ("STARCITE_AUTH_MODE", "jwt"),
    ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
    ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes"),
    ("STARCITE_CORES", "1"),
    ("STARCITE_SHARDS", "1"),
    // The defaults of a node that starts within the limit.
    ("STARCITE_EVENT_STORE_MAX_SIZE", "160MB"),
    ("STARCITE_SESSION_STORE_MAX_SIZE", "213MB"),
];
/// The sessions that get appends.
const SESSIONS: usize = 32;
/// The clients that find a load's peak rate.
const PEAK_CLIENTS: usize = 64;
/// Stalled readers of each kind: of a page, of server-sent events, and of a WebSocket.
const STALLED: usize = 200;

#[test]
#[ignore = "needs root and cgroups v1"]
fn one_node_survives_overload() {
    let _alone = alone();
    drill(vec![Server::unstarted()]);
}

#[test]
#[ignore = "needs root and cgroups v1"]
fn three_nodes_survive_overload() {
    let _alone = alone();
    drill(Cluster::stopped(3).nodes);
}

/// A tenant's backend.
struct Caller {
    api: Api,
    token: String,
}

impl Caller {
    fn new(node: &Server, tenant: &str) -> Caller {
        let mut token = None;
        until("the node signs a token", || {
            let words = ["token", "--tenant", tenant, "--name", "backend"];
            let output = node.command().args(words).output().expect("the binary can be started");
            let text = String::from_utf8_lossy(&output.stdout);
            token = text.lines().next().filter(|_| output.status.success()).map(str::to_owned);
            token.is_some()
        });
        Caller { api: Api::new(node.address()), token: token.expect("it was signed") }
    }

    fn signed(&self, request: Request) -> Request {
        request.header("authorization", &format!("Bearer {}", self.token))
    }

    /// Repeats a request while a cluster elects.
    fn call(&self, request: Request) -> Response {
        self.api.call_retrying(&self.signed(request))
    }

    fn create(&self, id: &str) {
        let response = self.call(Request::post("/v1/sessions").json(&json!({"id": id})));
        assert!(matches!(response.status, 201 | 409), "{}", response.text());
    }

    /// Creates a session with so many events, each with so many bytes.
    fn fill(&self, id: &str, count: u64, bytes: usize) {
        self.create(id);
        let events: Vec<Value> =
            (0..count).map(|seed| event(&unique("key"), &noise(seed, bytes))).collect();
        for batch in events.chunks(10) {
            let request = append(id, &json!({"events": batch}));
            // On a busy machine, earlier batches may still be on their way to a replica.
            until("the batch is appended", || {
                let response = self.call(request.clone());
                assert!(matches!(response.status, 201 | 429), "{}", response.text());
                response.status == 201
            });
        }
    }
}

/// A caller with a token must name its events.
fn event(key: &str, text: &str) -> Value {
    let mut event = loose(text);
    event["idempotency_key"] = key.into();
    event
}

fn append(id: &str, body: &Value) -> Request {
    Request::post(&format!("/v1/sessions/{id}/append")).json(body)
}

fn page(id: &str) -> Request {
    Request::get(&format!("/v1/sessions/{id}/events"))
}

fn drill(servers: Vec<Server>) {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files }).unwrap();
    // Files in memory would count towards the limit.
    let directory = Directory::new();
    // The nodes end before their directory is deleted.
    let mut nodes = servers;
    for (index, node) in nodes.iter_mut().enumerate() {
        node.set_data(directory.path().join(index.to_string()));
        node.binary = binary_or_current(None);
        node.add_environment(&SETTINGS);
        node.spawn();
    }
    nodes.iter().for_each(Server::await_ready);
    let limit = |node: &Server| Throttle::memory(node.pid(), MEMORY_BYTES).unwrap();
    let _limits: Vec<Throttle> = nodes.iter().map(limit).collect();
    let nodes = &nodes[..];

    let (heavy, light) = (Caller::new(&nodes[0], "heavy"), Caller::new(&nodes[0], "light"));
    let sessions: Vec<String> = (0..SESSIONS).map(|n| format!("busy-{n}")).collect();
    sessions.iter().for_each(|id| heavy.create(id));
    heavy.fill("pages", 100, 4_800);
    heavy.fill("largest-page", 100, 80_000);
    heavy.fill("largest-event", 1, 7_000_000);
    light.create("chat");
    light.fill("document", 1, 7_000_000);

    stall(nodes, &heavy, &light);

    let token = event(NUMBER, "token");
    let tokens: Vec<Value> = (0..100).map(|n| event(&format!("{NUMBER}-{n}"), "token")).collect();
    let batch = json!({"events": tokens});
    let appends = |body: &Value| sessions.iter().map(|id| append(id, body)).collect::<Vec<_>>();
    let closing = appends(&token).into_iter().map(|it| it.header("connection", "close")).collect();
    let loads = [
        ("appends", appends(&token)),
        ("batches", appends(&batch)),
        ("pages of 480 KB", vec![page("pages")]),
        ("new connections", closing),
    ];
    for (name, requests) in loads {
        let requests = requests.into_iter().map(|it| heavy.signed(it).bytes()).collect();
        let load = Load { requests, addresses: nodes.iter().map(Server::address).collect() };
        overload(name, &load, nodes, &light);
    }
}

/// Readers request far more than the memory limit, and read nothing.
fn stall(nodes: &[Server], heavy: &Caller, light: &Caller) {
    let tail = Request::get("/v1/sessions/largest-event/tail?cursor=0");
    let events = tail.clone().header("accept", "text/event-stream");
    let requests = [page("largest-page"), events, tail.upgrade()].map(|it| heavy.signed(it));
    let (mut readers, mut refused) = (Vec::new(), 0);
    for request in &requests {
        // They arrive together, so none of them is charged when the others are admitted.
        let burst: Vec<TcpStream> =
            (0..STALLED).map(|_| send(nodes[0].address(), request)).collect();
        for reader in &burst {
            let mut line = *b"HTTP/1.1 200";
            let peeked = retry_interrupted(|| reader.peek(&mut line));
            assert!(matches!(peeked, Ok(1..)), "the node has ended, or does not respond");
            refused += usize::from(line.ends_with(b"429"));
        }
        readers.extend(burst);
        serve_light(light);
        assert_eq!(light.call(page("document")).status, 200, "one largest event fits");
    }
    assert!(refused > 0, "no reader was refused");
    println!(
        "stalled readers: {refused} of {} refused, {} MiB resident",
        readers.len(),
        nodes[0].resident_bytes() >> 20
    );

    drop(readers);
    let start = Instant::now();
    until("the caller is served again", || heavy.call(page("largest-page")).status == 200);
    println!("stalled readers: served again {:.1?} after they left", start.elapsed());
    assert_alive(nodes);
}

/// Sends a request on a connection with a small buffer.
fn send(address: SocketAddr, request: &Request) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(16 * 1024).unwrap();
    socket.connect(&address.into()).expect("the node is alive");
    let mut stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&request.bytes()).expect("the node is alive");
    stream
}

/// Finds the peak rate of a load, and offers twice that rate beside the light caller.
fn overload(name: &str, load: &Load, nodes: &[Server], light: &Caller) {
    let time = Duration::from_secs(size("DRILL_SECONDS", 1));
    let peak = measure(name, load, Pace::Clients(PEAK_CLIENTS), time);
    let elections_before = elections(nodes);

    let mut waits = Vec::new();
    let twice = thread::scope(|scope| {
        let generator =
            scope.spawn(|| measure(name, load, Pace::PerSecond(2.0 * peak.rate()), time));
        while waits.is_empty() || !generator.is_finished() {
            waits.push(serve_light(light));
            rest(50);
        }
        generator.join().unwrap()
    });
    assert_alive(nodes);
    assert_eq!(twice.unexpected, 0, "{name}: {twice}");

    waits.sort();
    println!("{name}: at the peak, {peak}");
    println!("{name}: at twice the capacity, {twice}");
    println!(
        "{name}: {:.2} of the peak rate, {} elections; another caller waits {:.1?}, and {:.1?} after",
        twice.rate() / peak.rate(),
        elections(nodes) - elections_before,
        waits[waits.len() / 2],
        serve_light(light),
    );
}

/// Runs a load, of which some requests must be served. A busy machine can leave a cluster without
/// leaders for a whole run, so a run that got only 503 is repeated.
fn measure(name: &str, load: &Load, pace: Pace, time: Duration) -> Tally {
    let (start, mut tally) = (Instant::now(), load.run(pace, time));
    while tally.is_all_unavailable() && start.elapsed() < TIMEOUT {
        println!("{name}: repeated after {tally}");
        tally = load.run(pace, time);
    }
    assert!(tally.served > 0, "{name}: {tally}");
    tally
}

/// Appends and reads for the light caller, which is never refused. Returns how long that took.
fn serve_light(light: &Caller) -> Duration {
    let start = Instant::now();
    light.call(append("chat", &event(&unique("key"), "still here"))).expect(201);
    light.call(Request::get("/v1/sessions/chat/events?last=20")).expect(200);
    start.elapsed()
}

fn assert_alive(nodes: &[Server]) {
    assert!(!nodes.iter().any(Server::has_ended), "a node has ended");
}

/// The elections that the nodes have won. They include transfers of leaderships.
fn elections(nodes: &[Server]) -> u64 {
    let of_node = |node: &Server| {
        let text = node.ops_api().get("/metrics").text();
        let series = text.lines().filter(|line| line.starts_with("starcite_elections_won_total{"));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>()
    };
    nodes.iter().map(of_node).sum()
}
