//! Reads every session from every member, and lists all sessions. It checks what the audit of other
//! runs does, but has many requests in flight: one after the other they would take longer than the
//! scene.

use histories::history::{Stored, stored};
use histories::verdict::Kind;
use model::api::{EventsPage, List, Reply, Visibility};
use model::ids::{GroupId, Seq};
use model::limits::{LIST_LIMIT_MAX, PAGES_PER_SHARD};
use model::request::Query;

use crate::base::queue::{MILLI, SECOND};
use crate::machines::node::Caller;
use crate::world::World;
use crate::world::stage::AUDITOR;

impl World {
    /// Returns the events of each session; `None` for one that cannot be read.
    pub(super) fn audit_scene(&mut self) -> Vec<Option<Vec<Stored>>> {
        let mut logs = vec![None; self.options.sessions];
        let (mut reads, mut asked) = (Vec::new(), vec![0; self.nodes.len()]);
        for group in 0..self.options.groups as usize {
            self.compare_replicas(group);
            for node in self.staged().wanted[group].clone() {
                for session in self.staged().sessions[group].clone() {
                    if asked[node] == PAGES_PER_SHARD {
                        self.read_many(&std::mem::take(&mut reads), &mut logs);
                        asked.fill(0);
                    }
                    asked[node] += 1;
                    reads.push((session, node));
                }
            }
        }
        self.read_many(&reads, &mut logs);
        self.audit_patches();
        self.audit_all_lists();
        logs
    }

    /// Checks that the members of a group have the same sessions, in all their fields.
    fn compare_replicas(&mut self, group: usize) {
        let id = GroupId(u32::try_from(group).expect("a group"));
        let digest = |node: &usize| {
            let disk = &self.nodes[*node].disks[self.placement(*node).shard(id).0 as usize];
            self.shard_of(*node, id).map(|shard| shard.digest(id, &disk.files))
        };
        let digests: Vec<_> = self.staged().wanted[group].iter().map(digest).collect();
        if digests.iter().any(|digest| *digest != digests[0]) {
            self.findings.add(Kind::StateDiffers, format!("group {group}: {digests:?}"));
        }
    }

    /// Reads sessions from nodes, and compares them with what other nodes have.
    fn read_many(&mut self, reads: &[(usize, usize)], logs: &mut [Option<Vec<Stored>>]) {
        let query = |(session, node): &(usize, usize)| {
            let session = self.ground.names[*session].clone();
            let shard = self.placement(*node).shard_of(session.as_str()).0;
            (*node, shard, Query::Events(EventsPage { session, cursor: Seq(0), limit: 500 }))
        };
        let answers = self.ask_many(reads.iter().map(query).collect());
        for (&(session, node), answer) in reads.iter().zip(answers) {
            let log = match answer {
                Reply::Events { events, last_seq } if last_seq.0 == events.len() as u64 => {
                    events.iter().map(|event| stored(event.seq.0, &event.json)).collect()
                }
                _ => self.read_all(session, node).unwrap_or_default(),
            };
            if logs[session].as_ref().is_some_and(|first| *first != log) {
                self.findings.add(Kind::ReplicasDiffer, format!("session {session} at {node}"));
            }
            logs[session].get_or_insert(log);
        }
    }

    /// Checks the versions of the sessions that clients have changed or were shown.
    fn audit_patches(&mut self) {
        for session in 0..self.options.sessions {
            let admin = &self.ground.admins[session];
            let version = if admin.patches.is_empty() {
                1
            } else {
                let name = self.ground.names[session].clone();
                match self.ask_one(self.serving(0, name.as_str()), Query::Session(name)) {
                    Some(Reply::Session(row)) => row.version,
                    other => {
                        self.findings.add(Kind::Unanswered, format!("{session}: {other:?}"));
                        continue;
                    }
                }
            };
            self.findings.extend(self.ground.admins[session].check(Some(version)));
        }
    }

    /// Checks that the lists of all shards together show each session once.
    fn audit_all_lists(&mut self) {
        let mut shown = vec![0; self.options.sessions];
        let shards = |node: usize| (0..self.nodes[node].shards).map(move |shard| (node, shard));
        let mut pages: Vec<_> =
            (0..self.nodes.len()).flat_map(shards).map(|at| (at, None)).collect();
        while !pages.is_empty() {
            let query = |((node, shard), cursor): &((usize, u32), Option<Box<str>>)| {
                let (cursor, visibility) = (cursor.clone(), Visibility::All);
                let list = List { cursor, limit: LIST_LIMIT_MAX, visibility, ..List::default() };
                (*node, *shard, Query::List(list))
            };
            let answers = self.ask_many(pages.iter().map(query).collect());
            for ((at, _), answer) in std::mem::take(&mut pages).into_iter().zip(answers) {
                let Reply::Sessions { rows, more, .. } = answer else {
                    return self.findings.add(Kind::ListWrong, format!("{at:?}: {answer:?}"));
                };
                for row in &rows {
                    match self.ground.place_of(&row.id) {
                        Some(session) => shown[session] += 1,
                        None => self.findings.add(Kind::ListWrong, format!("{:?}", row.id)),
                    }
                }
                pages.extend(
                    rows.last().filter(|_| more).map(|row| (at, Some(row.id.as_str().into()))),
                );
            }
        }
        if let Some(session) = shown.iter().position(|times| *times != 1) {
            let text = format!("session {session} is shown {} times", shown[session]);
            self.findings.add(Kind::ListWrong, text);
        }
    }

    /// Sends queries to shards of nodes, all at once, and waits for their answers.
    fn ask_many(&mut self, queries: Vec<(usize, u32, Query)>) -> Vec<Reply> {
        self.stage().answers = vec![None; queries.len()];
        for (number, (node, shard, query)) in (0..).zip(queries) {
            self.arrive_at(Caller { client: AUDITOR, number }, (node, shard), query.into());
        }
        let bound = self.now() + 20 * SECOND;
        while self.staged().answers.iter().any(Option::is_none) {
            assert!(self.now() < bound, "a shard answers every request");
            self.run_until(self.now() + 2 * MILLI);
        }
        std::mem::take(&mut self.stage().answers).into_iter().flatten().collect()
    }
}
