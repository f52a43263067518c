//! A run that has met a full disk ends with one that stays full: another program takes all free
//! space of a group's replicas, or of one of them, and never returns it. Appends go on until they
//! are refused, or until a full replica is far behind. Deletions alone must then let all replicas
//! continue, also after a power cut.

use std::fmt::Write;

use histories::dice::noise;
use histories::verdict::Kind;
use model::api::Reply;
use model::command::{Append, Command, Create, Dedupe, Principal};
use model::ending::{Delete, Holder};
use model::error::Code;
use model::ids::SessionId;
use model::request::{Query, Request};
use shard::shard::Shard;

use crate::base::count::{Fault, Reached};
use crate::base::queue::{MILLI, SECOND};
use crate::machines::disk::End;
use crate::world::World;

const CHATS: usize = 4;
const EVENT_BYTES: usize = 2_000;
/// The text of the chats, in segments of the log. An erasure needs room for a new one.
const FILLED_SEGMENTS: u64 = 5;
/// Further text, for the reserve.
const FILLED_BYTES: u64 = 48 * 1024;
/// Refused appends in a row after which the deletions begin.
const REFUSALS: u32 = 10;
/// Microseconds within which each step must succeed.
const RECOVERY: u64 = 60 * SECOND;

impl World {
    pub(super) fn audit_full_disk(&mut self) {
        if 0 < self.counters.faults(Fault::DiskFull)
            && self.findings.is_empty()
            && let Err(what) = self.fill_and_free()
        {
            self.findings.add(Kind::StaysFull, what);
        }
        self.nodes
            .iter_mut()
            .flat_map(|node| &mut node.disks)
            .for_each(|disk| disk.capacity = None);
    }

    fn fill_and_free(&mut self) -> Result<(), String> {
        let beside =
            |number| self.group_placement().id_beside("filler", &format!("filler-{number}-"));
        let (kept, chats): (_, Vec<SessionId>) = (beside(CHATS), (0..CHATS).map(beside).collect());
        let group = self.group_of(kept.as_str());
        let wanted = self.wanted(group);
        let hosts = (0..self.nodes.len()).filter(|node| wanted.contains(&self.nodes[*node].tag));
        let hosts: Vec<usize> = hosts.collect();
        chats.iter().chain([&kept]).try_for_each(|chat| self.retry(&create(chat)))?;
        let events =
            (FILLED_SEGMENTS * self.options.segment_bytes + FILLED_BYTES) / EVENT_BYTES as u64;
        for (number, chat) in (0..events).zip(chats.iter().cycle()) {
            self.retry(&append(chat, number))?;
        }
        self.await_replicas(&hosts)?;
        let limited = if self.turns.permille(500) { &hosts[..] } else { &hosts[..1] };
        for node in limited {
            let shard = self.placement(*node).shard(group).0 as usize;
            self.nodes[*node].disks[shard].take_free_space();
        }
        // An archive may free space as fast as these appends take it.
        let mut refusals = 0;
        for number in events..self.turns.pick(&[2, 4]) * events {
            let reply = self.ask_leader(append(&chats[0], number));
            self.run_until(self.now() + 20 * MILLI);
            refusals = if matches!(reply, Some(Reply::Refused(_))) { refusals + 1 } else { 0 };
            if refusals == REFUSALS {
                break;
            }
        }
        let is_full = hosts.iter().any(|it| self.shard_of(*it, group).is_some_and(Shard::no_space));
        let cut = hosts[self.turns.index(hosts.len())];
        if self.turns.permille(500) {
            self.end(cut, End::PowerCut, Some(100 * MILLI));
            // Its new segment may be sparse, and the leader has time to send what it has missed.
            let pause = self.turns.pick(&[0, 5 * SECOND]);
            self.run_until(self.now() + pause);
        }
        chats.iter().try_for_each(|chat| self.retry(&delete(chat)))?;
        chats.iter().try_for_each(|chat| self.await_erased(chat))?;
        (0..4).try_for_each(|number| self.retry(&append(&kept, number)))?;
        self.until("all replicas have room", |world| {
            hosts.iter().all(|node| world.shards_of(*node).all(|shard| !shard.no_space()))
        })?;
        self.counters.reach_times(Reached::FullDiskFreed, is_full.into());
        self.retry(&delete(&kept))?;
        self.await_erased(&kept)
    }

    /// Waits until each replica has applied all entries, and has had time to adjust its reserve.
    fn await_replicas(&mut self, hosts: &[usize]) -> Result<(), String> {
        let group = self.group_of("filler");
        let applied = |world: &World, node| world.raft_status(node, group).map(|it| it.applied);
        let last = hosts.iter().map(|node| applied(self, *node)).max().flatten();
        self.until("the replicas are equal", |world| {
            hosts.iter().all(|node| last <= applied(world, *node))
        })?;
        self.run_until(self.now() + 20 * MILLI);
        Ok(())
    }

    fn until(
        &mut self,
        what: &str,
        mut is_so: impl FnMut(&mut World) -> bool,
    ) -> Result<(), String> {
        let bound = self.now() + RECOVERY;
        while !is_so(self) {
            if bound <= self.now() {
                let group = self.group_of("filler");
                let mut text = format!("it takes too long until {what}");
                text += &self.describe_group(group.0);
                for (node, this) in self.nodes.iter().enumerate() {
                    let disk = &this.disks[self.placement(node).shard(group).0 as usize];
                    let _ = write!(text, "\n    disk {node}: {}", disk.describe_space());
                }
                return Err(text);
            }
            self.run_until(self.now() + 50 * MILLI);
        }
        Ok(())
    }

    fn ask_leader(&mut self, request: impl Into<Request>) -> Option<Reply> {
        let leader = self.leader_with_quorum(self.group_of("filler"))?;
        self.ask_one(leader, request)
    }

    /// Repeats a command until it is carried out.
    fn retry(&mut self, command: &Command) -> Result<(), String> {
        self.until(&format!("a command for {} succeeds", command.session()), |world| {
            match world.ask_leader(Request::from(command.clone())) {
                Some(Reply::Refused(refusal)) => refusal.code == Code::SessionExists,
                Some(Reply::NotLeader { .. }) | None => false,
                Some(_) => true,
            }
        })
    }

    fn await_erased(&mut self, chat: &SessionId) -> Result<(), String> {
        self.until(&format!("{chat} is erased"), |world| {
            let reply = world.ask_leader(Query::Deletion(chat.clone(), None));
            // The archive has its own audits.
            let is_node = |holder: &Holder| matches!(holder, Holder::Node(_));
            matches!(reply, Some(Reply::Deletion(it)) if !it.waiting_for.iter().any(is_node))
        })
    }
}

fn create(chat: &SessionId) -> Command {
    let (session, creator) = (chat.clone(), Principal::service());
    Command::Create(Create { session, title: None, metadata: "{}".into(), creator, at: 0 })
}

fn append(chat: &SessionId, number: u64) -> Command {
    Command::Append(Append {
        session: chat.clone(),
        fragment: format!(r#""type":"t","payload":"{}""#, noise(number, EVENT_BYTES)).into(),
        dedupe: Dedupe::Nothing,
        expected_seq: None,
        fingerprint: [0; 16],
        at: 0,
    })
}

fn delete(chat: &SessionId) -> Command {
    Command::Delete(Box::new(Delete { session: chat.clone(), created_at: None, life: 0, at: 0 }))
}
