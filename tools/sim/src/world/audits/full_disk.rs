//! A run that has met a full disk ends with one that stays full: another program takes all free
//! space of a group's replicas, or of one of them, and never returns it. Appends go on until they
//! are refused, or until a full replica is far behind. Deletions alone must then let all replicas
//! continue, also after a power cut.

use std::fmt::Write;

use histories::verdict::Kind;
use model::api::Reply;
use model::command::Command;
use model::ending::Holder;
use model::ids::SessionId;
use shard::shard::Shard;

use crate::base::count::{Fault, Reached};
use crate::base::queue::{MILLI, SECOND};
use crate::machines::disk::End;
use crate::world::World;
use crate::world::audits::probes::{EVENT_BYTES, append, create, delete};

const CHATS: usize = 4;
/// The text of the chats, in segments of the log. An erasure needs room for a new one.
const FILLED_SEGMENTS: u64 = 5;
/// Further text, for the reserve.
const FILLED_BYTES: u64 = 48 * 1024;
/// Refused appends in a row after which the deletions begin.
const REFUSALS: u32 = 10;
/// Microseconds within which each step must succeed.
const RECOVERY: u64 = 60 * SECOND;

impl World {
    pub(in crate::world) fn audit_full_disk(&mut self) {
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

    fn until(&mut self, what: &str, is_so: impl FnMut(&mut World) -> bool) -> Result<(), String> {
        if self.holds_by(self.now() + RECOVERY, is_so) {
            return Ok(());
        }
        let group = self.group_of("filler");
        let mut text = format!("it takes too long until {what}");
        text += &self.describe_group(group.0);
        for (node, this) in self.nodes.iter().enumerate() {
            let disk = &this.disks[self.placement(node).shard(group).0 as usize];
            let _ = write!(text, "\n    disk {node}: {}", disk.describe_space());
        }
        Err(text)
    }

    /// Repeats a command until it is carried out.
    fn retry(&mut self, command: &Command) -> Result<(), String> {
        let what = format!("a command for {} succeeds", command.session());
        self.until(&what, |world| world.is_carried_out(command))
    }

    fn await_erased(&mut self, chat: &SessionId) -> Result<(), String> {
        self.until(&format!("{chat} is erased"), |world| {
            // The archive has its own audits.
            let is_node = |holder: &Holder| matches!(holder, Holder::Node(_));
            world.holders_of(chat).is_some_and(|holders| !holders.iter().any(is_node))
        })
    }
}
