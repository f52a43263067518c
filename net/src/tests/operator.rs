//! Tests which nodes hold which groups, and the reasons why a node is not ready.

use model::api::GroupRow;
use model::cluster::{DataNode, MemberId, NameTag, NodeName, replicas};
use model::config::{ClusterConfig, Host, NodeEntry, Secret};
use model::error::Code;
use model::ids::{GroupId, Placement, Seq};
use model::intent::{Intent, OperatorCommand};
use node::ShardStatus;
use serde_json::{Value, json};
use shard::effect::{Gauges, Lack};

use crate::operator::doubling::next_command;
use crate::operator::health::detail;
use crate::operator::{Operator, OperatorConfig, Startup, shares};

fn tag(name: &str) -> NameTag {
    NodeName::new(name).unwrap().tag()
}

/// A group with these voters, the first of which leads.
fn row(voters: &[MemberId], outgoing: &[MemberId], learners: &[MemberId]) -> GroupRow {
    GroupRow {
        group: GroupId(0),
        leader: voters[0],
        term: 1,
        last: 5,
        voters: voters.to_vec(),
        outgoing: outgoing.to_vec(),
        learners: learners.to_vec(),
        matched: Vec::new(),
    }
}

#[test]
fn shares_add_up() {
    let write = ["a", "b", "c", "d"].map(tag);
    let wanted = replicas(GroupId(0), &write, 3);
    let left = *write.iter().find(|tag| !wanted.contains(tag)).unwrap();
    let id = |tag: &NameTag| MemberId::new(*tag, 1);
    let settled: Vec<MemberId> = wanted.iter().map(id).collect();
    let old = [id(&wanted[0]), id(&wanted[1]), id(&left)];
    let twin = MemberId::new(wanted[2], 2);
    let cases = [
        ("settled", row(&settled, &[], &[]), 0, (0, 0, 0)),
        ("not begun", row(&old, &[], &[]), 1, (1, 0, 1)),
        ("learning", row(&old, &[], &[id(&wanted[2])]), 1, (1, 0, 1)),
        ("joint", row(&settled, &old, &[]), 1, (0, 0, 1)),
        ("to come", row(&settled, &[], &[id(&left)]), 1, (0, 1, 0)),
        ("twins", row(&[settled[0], settled[1], settled[2], twin], &[], &[]), 1, (0, 0, 0)),
    ];
    for (case, row, moving, (votes, learns, leaves)) in cases {
        let leader = row.leader.tag();
        let (shares, found) = shares(&[Some(row)], &write.map(DataNode::from), 3);
        let share = shares.get(&left).copied().unwrap_or_default();
        assert_eq!(found, moving, "{case}");
        assert_eq!((share.votes, share.learns, share.leaves), (votes, learns, leaves), "{case}");
        assert_eq!(shares[&leader].leads, 1, "{case}");
    }
    assert_eq!(shares(&[None, None], &write.map(DataNode::from), 3).1, 2, "no node leads them");
}

#[test]
fn a_node_that_is_not_ready_says_why() {
    let shard = |hosted: u64, failing: Option<(u32, Lack)>| {
        let gauges = Gauges { groups_checked: hosted, ..Gauges::default() };
        let failing = failing.map(|(group, lack)| (GroupId(group), lack));
        Some(ShardStatus { gauges, failing, ..ShardStatus::default() })
    };
    let progress = |group| Some((group, Lack::Progress));
    let (leader, membership) = (Some((2, Lack::Leader)), Some((3, Lack::Membership)));
    let cases = [
        (vec![shard(3, progress(1)), None], 3, json!(1), "startup_sync"),
        (vec![shard(3, progress(4)), shard(2, leader)], 5, json!(2), "leader_unknown"),
        (vec![shard(3, progress(0)), shard(2, None)], 5, json!(0), "raft_state"),
        (vec![shard(0, membership), shard(2, None)], 2, json!(3), "membership"),
        (vec![shard(2, Some((1, Lack::Room)))], 2, json!(1), "local_group_down"),
        (vec![shard(3, None)], 3, Value::Null, "raft_state"),
    ];
    for (shards, checked, group, result) in cases {
        let expected = json!({
            "startup_mode": "joining",
            "checked_groups": checked,
            "failing_groups": 7,
            "failing_group_id": group,
            "probe_result": result,
        });
        assert_eq!(detail(&shards, 7, Some(Startup::Joining)), expected, "{result}");
    }
    let modes = [Startup::Founding, Startup::Joining, Startup::Restart];
    let shown = modes.map(|mode| detail(&[], 1, Some(mode))["startup_mode"].clone());
    assert_eq!(shown, ["founding", "joining", "restart"]);
    assert_eq!(detail(&[], 1, None)["startup_mode"], Value::Null);
}

fn operator(cluster: ClusterConfig) -> Operator {
    Operator::new(OperatorConfig {
        cluster,
        groups: 16,
        data_dir: "/nowhere".into(),
        token: Secret::new(*b"a token"),
        startup: Startup::Restart,
        links: None,
        keeper: None,
    })
}

/// The result of these commands, each of which adds or removes a node.
fn intent(words: &[(&str, Value)]) -> Intent {
    let mut intent = Intent::default();
    for ((kind, payload), seq) in words.iter().zip(1..) {
        let event = json!({"type": kind, "payload": payload}).to_string();
        intent.take(Seq(seq), event.as_bytes());
    }
    intent
}

fn place(node: &str, port: u16) -> Value {
    json!({"node": node, "host": "127.0.0.1", "port": port})
}

fn connected(names: &[&str]) -> Vec<NodeName> {
    names.iter().map(|name| NodeName::new(*name).unwrap()).collect()
}

#[test]
fn a_dead_node_gets_a_new_address() {
    let (nothing, moved) = (intent(&[]), intent(&[("add", place("c", 9))]));
    for (intent, text, is_recorded) in [
        (&nothing, "c@127.0.0.1:9", true),
        (&nothing, "c@127.0.0.1:3", true),
        (&moved, "c@127.0.0.1:9", false),
        (&moved, "c", false),
        (&moved, "c@127.0.0.1:3", true),
    ] {
        let found = operator(cluster(3)).new_member(intent, text, &connected(&["a", "b"]));
        assert_eq!(found.unwrap().1.is_some(), is_recorded, "{text}");
    }
}

#[test]
fn new_members_are_checked() {
    // Nodes a, b and c at ports 1, 2 and 3; the last one is a router.
    let operator = operator(cluster(2));
    let nothing = intent(&[]);
    let added = intent(&[("add", place("d", 4))]);
    let removed = intent(&[("add", place("d", 4)), ("remove", json!({"node": "d"}))]);
    let cases = [
        (&nothing, "d@127.0.0.1:4", Ok(Some(4))),
        (&nothing, "d@127.0.0.1", Ok(Some(4100))),
        (&nothing, "c", Ok(Some(3))),
        (&nothing, "c@127.0.0.1:3", Ok(Some(3))),
        (&nothing, "a", Ok(None)),
        (&nothing, "d", Err(Code::InvalidMember)),
        (&nothing, "", Err(Code::InvalidMember)),
        (&nothing, "d@127.0.0.1:0", Err(Code::InvalidMember)),
        (&nothing, "a@127.0.0.1:9", Err(Code::MemberExists)),
        (&nothing, "c@127.0.0.2:3", Err(Code::MemberExists)),
        (&added, "d@127.0.0.1:4", Ok(None)),
        (&added, "d", Ok(None)),
        (&added, "d@127.0.0.1:5", Err(Code::MemberExists)),
        (&removed, "d", Ok(Some(4))),
        (&removed, "d@127.0.0.1:5", Ok(Some(5))),
    ];
    for (intent, text, expected) in cases {
        let found = operator
            .new_member(intent, text, &connected(&["a", "b", "c", "d"]))
            .map_err(|refusal| refusal.code);
        let port = found.map(|(_, word)| match word {
            Some(OperatorCommand::Add(node)) => Some(node.port),
            Some(word) => panic!("{word:?}"),
            None => None,
        });
        assert_eq!(port, expected, "{text:?} after {}", intent.seq());
    }
}

#[test]
fn a_cluster_has_so_many_nodes_and_more_than_one() {
    let refused = |operator: &Operator, intent: &Intent| {
        operator.new_member(intent, "d@127.0.0.1", &[]).map_err(|refusal| refusal.code).err()
    };
    let many = |count: u16| -> Vec<(&str, Value)> {
        (0..count).map(|n| ("add", place(&format!("n{n}"), 9))).collect()
    };
    let three = operator(cluster(2));
    assert_eq!(refused(&three, &intent(&many(124))), None, "the 128th");
    assert_eq!(refused(&three, &intent(&many(125))), Some(Code::InvalidMember));
    let alone = operator(ClusterConfig::alone(NodeName::new("a").unwrap()));
    assert_eq!(refused(&alone, &intent(&[])), Some(Code::ClusterAlone));
}

#[test]
fn enough_nodes_stay() {
    let operator = operator(ClusterConfig { factor: 2, ..cluster(3) });
    let removed = |names: &[&str]| {
        let words: Vec<(&str, Value)> =
            names.iter().map(|name| ("remove", json!({"node": name}))).collect();
        intent(&words)
    };
    let cases = [
        (removed(&[]), "c", Ok(true)),
        (removed(&[]), "c@127.0.0.1", Ok(true)),
        (removed(&[]), "d", Err(Code::InvalidWriteNode)),
        (removed(&[]), "", Err(Code::InvalidWriteNode)),
        (removed(&["c"]), "c", Ok(false)),
        (removed(&["c"]), "b", Err(Code::TooFewMembers)),
    ];
    for (intent, name, expected) in cases {
        let found = operator.leaver(&intent, name).map_err(|refusal| refusal.code);
        assert_eq!(found.map(|(_, word)| word.is_some()), expected, "{name:?}");
    }
}

#[test]
fn a_doubling_is_recorded_once_and_within_the_limit() {
    let placement = Placement::new(16_384, 1);
    let mut intent = Intent::default();
    let next = |intent: &Intent, from| next_command(placement, intent, from).map_err(|it| it.code);
    let mut record = |command: &OperatorCommand| {
        let seq = intent.seq().next();
        let event = format!("{{{}}}", model::intent::append(command, None).fragment);
        intent.take(seq, event.as_bytes());
        intent.clone()
    };
    assert_eq!(next(&Intent::default(), 8_192), Err(Code::InvalidParameter));
    assert_eq!(next(&Intent::default(), 16_384), Ok(Some(OperatorCommand::Double(16_384))));
    let running = record(&OperatorCommand::Double(16_384));
    assert_eq!(next(&running, 16_384), Ok(None), "a repetition");
    assert_eq!(next(&running, 32_768), Err(Code::InvalidParameter), "there are not so many yet");
    let complete = record(&OperatorCommand::Doubled(32_768));
    assert_eq!(next(&complete, 16_384), Ok(None), "a late repetition");
    assert_eq!(next(&complete, 32_768), Ok(Some(OperatorCommand::Double(32_768))));
    record(&OperatorCommand::Double(32_768));
    let most = record(&OperatorCommand::Doubled(65_536));
    assert_eq!(next(&most, 65_536), Err(Code::TooManyGroups));
}

/// The configuration of node `a` among `a`, `b` and `c`, of which the first `write` hold data.
fn cluster(write: usize) -> ClusterConfig {
    let names = ["a", "b", "c"].map(|name| NodeName::new(name).unwrap());
    let host = Host::Address([127, 0, 0, 1].into());
    let entry = |(name, port)| NodeEntry { name, host: host.clone(), port };
    ClusterConfig {
        zone: None,
        own: names[0].clone(),
        write: names[..write].to_vec(),
        factor: u32::try_from(write).unwrap(),
        peer_listen: Some(([127, 0, 0, 1], 1).into()),
        discovery: None,
        secret: Some(Secret::new(*b"a secret of nodes")),
        tls: None,
        nodes: names.into_iter().zip(1..).map(entry).collect(),
    }
}
