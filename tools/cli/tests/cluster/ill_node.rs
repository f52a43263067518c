//! One of three nodes answers, but is unfit. The others deliver feeds, apply revocations and erase
//! deleted text, and `status` names the node.

use std::thread;
use std::time::Duration;

use model::limits::PEER_SILENCE_MS;
use rustix::process::Signal;
use serde_json::{Value, json};
use services::{FakeClock, Fault, FaultyGateway, Seaweed};

use crate::harness::archive::s3;
use crate::harness::cluster::{Cluster, GROUPS};
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::http::{Request, Response};
use crate::harness::operator::{give_leadership, insists, metric, ready, run};
use crate::harness::random::noise;
use crate::harness::session::unique;
use crate::harness::tokens::{backend_token, event, list_status, revoke, with};
use crate::harness::wait::{quarantine_max, throughout, until, until_after};

const ILL: usize = 2;
const HEALTHY: [usize; 2] = [0, 1];
const FEED: &str = "/v1/stream/__ds/subscriptions/ledger";
const HOUR_SECONDS: i64 = 3_600;
/// The longest time before a node reports a problem: that of failed writes to its archive.
const ARCHIVE_FAILURE: Duration = Duration::from_secs(30);

/// A cluster with tokens and a feed.
struct Drill {
    cluster: Cluster,
    token: String,
}

impl Drill {
    fn start(prepare: impl FnOnce(&mut Cluster)) -> Drill {
        let mut cluster = Cluster::stopped(3);
        let environment = [
            ("STARCITE_AUTH_MODE", "jwt"),
            ("SECRET_KEY_BASE", "7c1f0a9e5b3d48e2a6f4c8d0b2e19357"),
            ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
            ("STARCITE_SHARDS", "1"),
            AT_ONCE,
        ];
        cluster.nodes.iter_mut().for_each(|node| node.add_environment(&environment));
        prepare(&mut cluster);
        let cluster = cluster.started();
        let drill = Drill { token: backend_token(&cluster.nodes[0], "web"), cluster };
        let feed = json!({"type": "feed", "lease_ttl_ms": 2_000});
        drill.call(0, Request::new("PUT", FEED).json(&feed));
        give_leadership(&drill.cluster, ILL);
        drill
    }

    /// Retries a request while the cluster adapts.
    fn call(&self, node: usize, request: Request) -> Response {
        let (api, request) = (self.cluster.nodes[node].api(), with(&self.token, request));
        let mut last = None;
        until("the request is carried out", || {
            last = Some(api.call(&request)).filter(|it| ![429, 503].contains(&it.status));
            last.is_some()
        });
        last.unwrap()
    }

    /// Enough chats that each node would lead some.
    fn chats(&self, settings: &Value) -> Vec<String> {
        let create = |_| {
            let (id, mut body) = (unique("chat"), settings.clone());
            body["id"] = id.as_str().into();
            let response = self.call(0, Request::post("/v1/sessions").json(&body));
            assert!([201, 409].contains(&response.status), "{response:?}");
            id
        };
        (0..GROUPS).map(create).collect()
    }

    fn append(&self, chat: &str, number: u64, text: &str) {
        let mut event = event(number);
        event["payload"]["text"] = text.into();
        self.call(0, Request::post(&format!("/v1/sessions/{chat}/append")).json(&event))
            .expect(201);
    }

    fn delete(&self, chat: &str) {
        let response = self.call(0, Request::new("DELETE", &format!("/v1/sessions/{chat}")));
        assert!([200, 404].contains(&response.status), "{response:?}");
    }

    fn await_leading(&self, leads: bool) {
        until_after(quarantine_max(), "the leaders have moved", || {
            leads == (0 < self.cluster.sum(ILL, "starcite_groups_led"))
        });
    }

    fn status_says(&self, words: &str) -> bool {
        let (code, text) = run(&self.cluster.nodes[0], &["status"]);
        code != 0 && text.contains(words)
    }

    /// The problems that `status` on the first node has with one node.
    fn problems_of(&self, name: &str) -> Vec<String> {
        let (_, text) = run(&self.cluster.nodes[0], &["status"]);
        let problems = text.lines().filter_map(|line| line.strip_prefix(&format!("- {name} ")));
        problems.map(str::to_owned).collect()
    }

    fn await_problem(&self, problem: &str) {
        until_after(ARCHIVE_FAILURE, "the status names the node", || self.status_says(problem));
    }

    /// Returns the chats that it has deleted.
    fn check_duties(&self) -> Vec<String> {
        let chats = self.chats(&json!({}));
        chats.iter().for_each(|chat| self.append(chat, 1, "for the feed"));
        self.await_feed(chats);

        let name = unique("leaked");
        let leaked = backend_token(&self.cluster.nodes[0], &name);
        let all_say = |status| {
            HEALTHY.iter().all(|it| list_status(&self.cluster.nodes[*it], &leaked) == status)
        };
        until("the token works", || all_say(200));
        revoke(&self.cluster.nodes[1], &name, &[]);
        until("the token is revoked", || all_say(401));

        // A pass overwrites files before it could wait, so the first wave proves nothing.
        let waves = (0..2).flat_map(|_| {
            let (chats, text) = (self.chats(&json!({})), unique("secret"));
            chats.iter().for_each(|chat| self.append(chat, 1, &text));
            let holds = |node: &usize| has_text(self.cluster.nodes[*node].data(), &text);
            until("the text is stored", || HEALTHY.iter().all(holds));
            chats.iter().for_each(|chat| self.delete(chat));
            until("the text is erased", || !HEALTHY.iter().any(holds));
            chats
        });
        waves.collect()
    }

    fn await_feed(&self, mut missing: Vec<String>) {
        until("the feed has shown each chat", || {
            let claim = json!({"worker": "worker", "wait_ms": 500});
            let response = self.call(1, Request::post(&format!("{FEED}/claim")).json(&claim));
            if response.status == 200 {
                let batch = response.expect(200);
                let changes = batch["changes"].to_string();
                missing.retain(|chat| !changes.contains(chat.as_str()));
                let ack = json!({
                    "wake_id": batch["wake_id"], "generation": batch["generation"], "done": true
                });
                let ack = Request::post(&format!("{FEED}/ack")).json(&ack);
                // If this fails, the next claim repeats the batch.
                self.cluster.nodes[1].api().call(&with(batch["token"].as_str().unwrap(), ack));
            }
            missing.is_empty()
        });
    }
}

#[test]
#[ignore = "needs root"]
fn a_full_node_stops_no_duty_and_gets_few_entries() {
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 256 << 20);
    let drill = Drill::start(|cluster| cluster.nodes[ILL].set_data(disk.mount().join("data")));
    let (chats, text) = (drill.chats(&json!({})), noise(1, 500_000));
    let mut appends = (1..).flat_map(|number| chats.iter().map(move |chat| (chat, number)));
    let mut append_round = || {
        let round = appends.by_ref().take(chats.len());
        round.for_each(|(chat, number)| drill.append(chat, number, &text));
    };
    disk.fill_completely();
    // The node notices a full disk once it has filled the segments that its log has allocated.
    let is_full = (0..40).any(|_| {
        append_round();
        drill.status_says("c is full")
    });
    assert!(is_full);
    append_round();

    let received = || {
        let metrics = drill.cluster.nodes[ILL].ops_api().get("/metrics").text();
        let is_input = |line: &&str| {
            line.starts_with("starcite_peer_bytes_total") && line.contains(r#"direction="in""#)
        };
        let values = metrics.lines().filter(is_input).filter_map(|line| line.rsplit(' ').next());
        values.map(|value| value.parse::<f64>().unwrap()).sum::<f64>()
    };
    until("the full node gets few bytes", || {
        let before = received();
        throughout(Duration::from_secs(2), "it is full", || drill.status_says("c is full"));
        received() - before < 4e6
    });
    // The feed would deliver all that text first.
    chats.iter().for_each(|chat| drill.delete(chat));
    drill.await_problem("c is full");
    drill.check_duties();

    disk.relieve();
    drill.cluster.await_ready();
}

/// Only the ill node reaches the bucket through the gateway.
fn drill_with_gateway(bucket: &str) -> (Drill, FaultyGateway) {
    let bucket = Seaweed::shared().bucket(bucket);
    let gateway = FaultyGateway::start(&bucket.endpoint);
    let drill = Drill::start(|cluster| {
        cluster.nodes.iter_mut().for_each(|node| node.add_environment(&s3(&bucket)));
        cluster.nodes[ILL].replace_environment("STARCITE_S3_ENDPOINT", &gateway.url());
    });
    (drill, gateway)
}

#[test]
#[ignore = "needs an S3 server"]
fn a_node_whose_large_writes_to_the_archive_hang_leaves_leading_to_the_others() {
    let (drill, gateway) = drill_with_gateway("narrow-path");
    gateway.hang_above(1_400);
    for (number, chat) in (0..).zip(drill.chats(&json!({}))) {
        drill.append(&chat, 1, &noise(number, 4_000));
    }

    drill.await_problem("c cannot write to the archive and leaves leading to others");
    drill.await_leading(false);
}

#[test]
#[ignore = "needs an S3 server"]
fn a_node_that_the_archive_refuses_leaves_leading_to_the_others() {
    let (drill, gateway) = drill_with_gateway("ill-node");
    gateway.fail("", &[Fault::Page(403); 10_000]);
    drill.chats(&json!({})).iter().for_each(|chat| drill.append(chat, 1, "unarchived"));

    drill.await_problem("c cannot write to the archive and leaves leading to others");
    let deleted = drill.check_duties();
    drill.await_leading(false);
    for chat in deleted {
        until("the receipt is complete", || {
            let receipt = drill.call(0, Request::get(&format!("/v1/deletions/{chat}"))).expect(200);
            receipt.get("erased_at").is_some()
        });
    }

    gateway.clear();
    drill.await_leading(true);
}

#[test]
#[ignore = "slow"]
fn a_node_that_keeps_restarting_keeps_no_dead_run_active() {
    let mut drill = Drill::start(|_| {});
    let mut active = drill.chats(&json!({}));
    for chat in &active {
        let run = json!({"worker": "dead", "ttl_seconds": 10});
        drill.call(0, Request::post(&format!("/v1/sessions/{chat}/runs")).json(&run));
    }
    let are_lost = (0..15).any(|_| {
        drill.cluster.kill(ILL);
        drill.cluster.restart(ILL);
        throughout(Duration::from_secs(4), "the node runs", || {
            !drill.cluster.nodes[ILL].has_ended()
        });
        active.retain(|chat| {
            drill.call(0, Request::get(&format!("/v1/sessions/{chat}/runs/current"))).status != 204
        });
        active.is_empty()
    });
    assert!(are_lost, "{active:?}");
    drill.cluster.kill(ILL);
    drill.cluster.restart(ILL);
    drill.check_duties();
}

#[test]
#[ignore = "slow"]
fn every_status_names_a_node_from_its_third_crash_until_it_is_stopped() {
    let mut drill = Drill::start(|_| {});
    for crash in 1..=5 {
        drill.cluster.kill(ILL);
        // On a busy machine, a node that starts may send its report late.
        let words = ["keeps crashing", "gives no sign of life", "is not ready"];
        let is_named = |drill: &Drill| {
            let problems = drill.problems_of("c");
            problems.iter().any(|text| words.iter().any(|it| text.starts_with(it)))
        };
        assert!(is_named(&drill), "crash {crash}");
        drill.cluster.spawn(ILL);
        if crash < 3 {
            drill.cluster.await_ready();
            assert!(!drill.status_says("keeps crashing"));
            continue;
        }
        let count = format!("c keeps crashing ({crash} times in a row)");
        until("the node counts its crashes", || {
            assert!(is_named(&drill), "after crash {crash}");
            drill.status_says(&count)
        });
        throughout(Duration::from_secs(1), "it stays named", || is_named(&drill));
    }
    drill.cluster.await_ready();
    drill.await_leading(false);
    assert!(drill.cluster.nodes[ILL].log().contains("node keeps crashing"));
    let moves = drill.cluster.nodes[0].log();
    assert!(moves.contains("that node led them, and has fallen silent"), "{moves}");

    let (ill, directory) = (&drill.cluster.nodes[ILL], Directory::new());
    let backup = directory.path().join("backup");
    let (code, text) = run(ill, &["backup", backup.to_str().unwrap()]);
    assert_eq!(code, 0, "{text}");
    assert!(ill.data().join("starts").exists() && !backup.join("starts").exists());

    drill.cluster.stop(ILL);
    drill.cluster.restart(ILL);
    assert!(!drill.status_says("keeps crashing"));
}

#[test]
#[ignore = "slow"]
fn a_cluster_serves_although_all_its_nodes_keep_crashing() {
    let mut drill = Drill::start(|_| {});
    for _ in 0..4 {
        (0..3).for_each(|node| drill.cluster.kill(node));
        (0..3).for_each(|node| drill.cluster.spawn(node));
        drill.cluster.await_ready();
    }
    drill.await_problem("a keeps crashing");
    let chats = drill.chats(&json!({}));
    chats.iter().for_each(|chat| drill.append(chat, 1, "served"));
    give_leadership(&drill.cluster, 0);
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_paused_blames_no_other() {
    let drill = Drill::start(|_| {});
    let blames = |name| drill.problems_of(name).iter().any(|it| it.starts_with("keeps "));
    for _ in 0..4 {
        drill.cluster.nodes[ILL].signal(Signal::STOP);
        // The other nodes close their connections meanwhile.
        thread::sleep(Duration::from_millis(PEER_SILENCE_MS + 2_000));
        drill.cluster.nodes[ILL].signal(Signal::CONT);
        drill.cluster.await_ready();
        throughout(Duration::from_secs(2), "no node has crashed", || {
            !["a", "b", "c"].into_iter().any(blames)
        });
    }
}

fn drill_with_clock(clock: &FakeClock) -> Drill {
    let drill = Drill::start(|cluster| {
        for (name, value) in clock.variables() {
            cluster.nodes[ILL].add_environment(&[(name, &value)]);
        }
    });
    FakeClock::remove_shared_memory(drill.cluster.nodes[ILL].pid());
    drill
}

#[test]
#[ignore = "needs other programs"]
fn a_drain_hands_no_group_to_a_wrong_clock() {
    let clock = FakeClock::find();
    let mut drill = drill_with_clock(&clock);
    let chats = drill.chats(&json!({}));
    clock.set_offset(2 * HOUR_SECONDS);
    drill.await_problem("s ahead of those of most nodes");
    drill.cluster.kill(1);

    let first = &drill.cluster.nodes[0];
    until("the node is drained", || run(first, &["ops", "drain"]).0 == 0);
    drill.await_problem("no node is ready: end the drain of a");
    for number in 1..=3 {
        // A drain looks for transfers each second.
        thread::sleep(Duration::from_secs(1));
        chats.iter().for_each(|chat| drill.append(chat, number, "beside a drain"));
    }
    drill.await_leading(false);
    insists(first, &["ops", "undrain"], "node a marked ready");
}

#[test]
#[ignore = "needs other programs"]
fn a_node_with_a_wrong_clock_changes_no_data() {
    let clock = FakeClock::find();
    let drill = drill_with_clock(&clock);
    let ill = &drill.cluster.nodes[ILL];
    let mut chats = Vec::new();
    // For a node that is behind, the token is from the future.
    for (hours, side, claim_status) in [(-2, "behind", 401), (2, "ahead of", 503)] {
        clock.set_offset(hours * HOUR_SECONDS);
        chats.extend(drill.chats(&json!({"ttl_seconds": HOUR_SECONDS})));

        let claim = Request::post(&format!("{FEED}/claim")).json(&json!({"worker": "ill"}));
        assert_eq!(ill.api().call(&with(&drill.token, claim)).status, claim_status);
        for words in [&["token"][..], &["token", "revoke"]] {
            let (code, text) = run(ill, &[words, &["--tenant", "acme", "--name", "web"]].concat());
            assert!(code != 0 && text.contains("the clock of this node differs"), "{text}");
        }

        drill.await_problem(&format!("s {side} those of most nodes"));
        drill.check_duties();
        drill.await_leading(false);
        until("its clock keeps it unready", || ready(ill)["reason"] == "wrong_clock");
        until("it alerts", || {
            metric(&ill.ops_api(), r#"starcite_problem{cause="clock_wrong"}"#) == 1.0
        });
    }

    clock.set_offset(0);
    drill.cluster.await_ready();
    drill.await_leading(true);
    let row = |chat| drill.call(ILL, Request::get(&format!("/v1/sessions/{chat}"))).expect(200);
    let times: Vec<String> = chats.iter().map(|chat| row(chat)["created_at"].to_string()).collect();
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
#[ignore = "needs other programs"]
fn a_fast_clock_at_a_start_of_two_nodes_ends_no_chat() {
    let clock = FakeClock::find();
    let mut drill = Drill::start(|cluster| {
        for (name, value) in clock.variables() {
            cluster.nodes[ILL].add_environment(&[(name, &value)]);
        }
    });
    FakeClock::remove_shared_memory(drill.cluster.nodes[ILL].pid());
    let settings = json!({"ttl_seconds": HOUR_SECONDS});
    let chats = drill.chats(&settings);
    chats.iter().for_each(|chat| drill.append(chat, 1, "kept"));
    // A backend opens a chat by creating it unless it exists.
    let check_chats = |drill: &Drill| {
        for chat in &chats {
            let body = json!({"id": chat, "ttl_seconds": HOUR_SECONDS});
            drill.call(0, Request::post("/v1/sessions").json(&body)).expect(409);
            let row = drill.call(0, Request::get(&format!("/v1/sessions/{chat}"))).expect(200);
            assert_eq!(row["last_seq"], 1, "{row}");
        }
    };

    (0..3).for_each(|node| drill.cluster.kill(node));
    clock.set_offset(2 * HOUR_SECONDS);
    drill.cluster.spawn(0);
    drill.cluster.spawn(ILL);
    until("two nodes serve", || {
        [0, ILL].iter().all(|node| {
            let response =
                drill.cluster.nodes[*node].api().try_call(&Request::get("/health/ready"));
            response.is_ok_and(|it| it.status == 200)
        })
    });
    FakeClock::remove_shared_memory(drill.cluster.nodes[ILL].pid());
    drill.await_leading(true);
    check_chats(&drill);

    drill.cluster.spawn(1);
    clock.set_offset(0);
    drill.cluster.await_ready();
    check_chats(&drill);
}
