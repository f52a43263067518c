//! The duties that the healthy nodes must finish beside an ill one.

use model::api::{EventsPage, Reply, SessionRow};
use model::cluster::MemberId;
use model::command::{Command, Create};
use model::creation::CreateSession;
use model::ending::Holder;
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{GroupId, Seq, SessionId};
use model::limits::SNAPSHOT_TIMEOUT;
use model::request::Query;
use model::run::{ChangeRun, RunChange, RunId, StartRun};
use objects::store::Layout;
use raft::NodeId;
use shard::effect::FileName;

use super::{Outcome, Patient};
use crate::base::count::Reached;
use crate::base::queue::{SECOND, Time};
use crate::faults::ailment::Ailment;
use crate::machines::clock::true_wall;
use crate::machines::node::{ERASE_PAUSE, EXPIRED_KEPT};
use crate::world::audits::probes::{append, append_text, create, delete, plain_chat};
use crate::world::run::SNAPSHOT;
use crate::world::{World, archiving};

/// The chats of each step. They lie in several groups of most shards.
const CHATS: usize = 8;
/// Longer than a life in a restart loop.
const TTL_SECONDS: u32 = 6;
const TTL: u64 = TTL_SECONDS as u64 * SECOND;
/// Appends that fill a disk or a narrow link, and cause flushes.
const BULK_EVENTS: u64 = 160;
/// A pass overwrites files before it waits, so only a later wave shows that it is stuck.
const WAVES: usize = 3;
const PASSES: u64 = 4 * ERASE_PAUSE.as_micros();
/// The bytes of entries that one shard may send to a full node each second.
const FULL_NODE_BYTES_MAX: u64 = 256 * 1024;
const METERED_SECONDS: u64 = 3;
const EVICTED_TEXT: &str = "soon-evicted-";
const EXPIRED_TEXT: &str = "soon-expired-";

impl World {
    /// Creates the chats that stay, each with a run whose worker is silent.
    pub(super) fn begin_runs(&mut self, patient: Patient) -> Outcome<Vec<SessionId>> {
        let chats = names("lasting");
        for chat in &chats {
            self.carry_out_beside(patient, &create(chat))?;
            self.carry_out_beside(patient, &append_text(chat, EVICTED_TEXT))?;
        }
        for chat in &chats {
            let start = StartRun {
                run: RunId(1),
                worker: None,
                ttl_seconds: TTL_SECONDS,
                key: Some("only".into()),
                takes_over: false,
                on_lost: None,
            };
            let (session, change) = (chat.clone(), RunChange::Start(start));
            let start = ChangeRun { session, change, by: None, at: 0 };
            self.carry_out_beside(patient, &Command::ChangeRun(Box::new(start)))?;
        }
        Ok(chats)
    }

    /// Returns the chats that it has deleted.
    pub(super) fn check_duties(
        &mut self,
        patient: Patient,
        chats: &[SessionId],
    ) -> Outcome<Vec<SessionId>> {
        self.check_expiry(patient)?;
        for chat in chats {
            self.finishes(patient, TTL, &format!("the run of {chat} is lost"), |world| {
                world.row_of(chat).is_some_and(|row| row.run.is_none())
            })?;
        }

        for (number, chat) in (0..BULK_EVENTS).zip(chats.iter().cycle()) {
            self.carry_out_beside(patient, &append(chat, number))?;
        }
        if patient.ailment == Ailment::Full {
            self.check_traffic(patient)?;
        }
        let mut deleted = Vec::new();
        for wave in 0..WAVES {
            deleted.extend(self.check_wave(patient, wave)?);
        }
        self.check_archiving(patient, chats)?;
        self.check_receipts(patient, &deleted)?;
        Ok(deleted)
    }

    /// New chats get the true time, expire no sooner than they should, and are erased.
    fn check_expiry(&mut self, patient: Patient) -> Outcome {
        let mut waiting: Vec<(SessionId, Time)> = Vec::new();
        for chat in names("brief") {
            let create = Create { title: Some(EXPIRED_TEXT.into()), ..plain_chat(&chat) };
            let create = CreateSession::empty(create, Some(Expiry::After(TTL_SECONDS)), None);
            let began = self.now();
            self.carry_out_beside(patient, &Command::CreateSession(Box::new(create)))?;
            let created_at = self.row_of(&chat).map(|row| row.created_at);
            if created_at.is_some_and(|at| at < true_wall(began) || true_wall(self.now()) < at) {
                return Err(format!("{chat} is dated {created_at:?} at {:?}", true_wall(began)));
            }
            waiting.push((chat, began + TTL));
        }

        let mut early = None;
        self.finishes(patient, TTL, "the chats expire", |world| {
            waiting.retain(|(chat, expires_at)| {
                let reply = world.ask_leader(Query::Session(chat.clone()));
                let is_gone =
                    matches!(reply, Some(Reply::Refused(it)) if it.code == Code::SessionNotFound);
                if is_gone && world.now() < *expires_at {
                    early = Some(format!("{chat} is gone before {expires_at}"));
                }
                !is_gone
            });
            waiting.is_empty()
        })?;
        early.map_or(Ok(()), Err)?;
        // A clock that drifts may count slowly, and a new leader may have seen the mark late.
        self.check_erased(patient, 2 * EXPIRED_KEPT.as_micros() + PASSES, EXPIRED_TEXT)
    }

    /// An idle cluster sends a full node few entries.
    fn check_traffic(&mut self, patient: Patient) -> Outcome {
        self.run_until(self.now() + SECOND);
        let before = self.entry_bytes[patient.node];
        self.run_until(self.now() + METERED_SECONDS * SECOND);
        let bytes = self.entry_bytes[patient.node] - before;
        let senders = self.healthy_nodes(patient).into_iter();
        let shards: u64 = senders.map(|node| u64::from(self.nodes[node].shards)).sum();
        let is_few = bytes <= shards * FULL_NODE_BYTES_MAX * (METERED_SECONDS + 1);
        is_few.then_some(()).ok_or(format!("a full node gets {bytes} bytes in {METERED_SECONDS} s"))
    }

    /// Creates, reads, lists and deletes chats that the ill node may never have had.
    fn check_wave(&mut self, patient: Patient, wave: usize) -> Outcome<Vec<SessionId>> {
        let (chats, text) = (names(&format!("wave{wave}")), format!("text-of-wave{wave}-"));
        let marks = self.marks();
        for chat in &chats {
            self.carry_out_beside(patient, &create(chat))?;
            self.carry_out_beside(patient, &append_text(chat, &text))?;
            self.check_reads(patient, chat)?;
        }
        self.finishes(patient, 0, "a list shows the chats", |world| {
            let leads = |group| world.leader_with_quorum(GroupId(group)) == Some(patient.node);
            let skipped = (!world.groups().any(leads)).then_some(patient.node);
            let (groups, shown) = world.list_without(skipped);
            world.groups().all(|group| groups.contains(&GroupId(group)))
                && chats.iter().all(|chat| shown.contains(chat))
        })?;
        chats.iter().try_for_each(|chat| self.carry_out_beside(patient, &delete(chat)))?;
        self.check_erased(patient, PASSES, &text)?;

        let stays_behind = self.groups().zip(marks).any(|(group, mark)| {
            let status = self.raft_status(patient.node, GroupId(group));
            self.checker.members(group).is_member(self.id_of(patient))
                && status.is_some_and(|it| it.leader.is_some() && it.last < mark)
        });
        self.counters.reach_times(Reached::ErasedBesideLaggingMember, stays_behind.into());
        Ok(chats)
    }

    /// Each healthy voter shows the chat's event. As a server does, it may forward the read.
    fn check_reads(&mut self, patient: Patient, chat: &SessionId) -> Outcome {
        let read = Query::Events(EventsPage { session: chat.clone(), cursor: Seq(0), limit: 1 });
        for node in self.healthy_nodes(patient) {
            self.finishes(patient, 0, &format!("node {node} reads {chat}"), |world| {
                let members = world.checker.members(world.group_of(chat.as_str()).0);
                if !members.voters.contains(&world.nodes[node].id()) {
                    return true;
                }
                let reply = match world.ask_one(node, read.clone()) {
                    Some(Reply::NotLeader { leader: Some(leader) })
                        if world.reaches(node, NodeId(leader.0)) =>
                    {
                        world.ask_leader(read.clone())
                    }
                    reply => reply,
                };
                matches!(reply, Some(Reply::Events { events, .. }) if events.len() == 1)
            })?;
        }
        Ok(())
    }

    fn check_erased(&mut self, patient: Patient, micros: u64, text: &str) -> Outcome {
        for node in self.healthy_nodes(patient) {
            self.finishes(patient, micros, &format!("node {node} has erased {text}"), |world| {
                // A search unpacks all files.
                world.run_until(world.now() + ERASE_PAUSE.as_micros());
                world.nodes[node].disks.iter().all(|disk| disk.files_with(text).is_empty())
            })?;
        }
        Ok(())
    }

    fn check_archiving(&mut self, patient: Patient, chats: &[SessionId]) -> Outcome {
        let Some(archive) = self.options.archive.clone() else { return Ok(()) };
        for chat in chats {
            self.finishes(patient, archiving::TIMEOUT, &format!("{chat} is archived"), |world| {
                let archived = world.restored_events(chat).map(|events| Seq(events.len() as u64));
                world.row_of(chat).is_some_and(|row| archived == Ok(row.last_seq))
            })?;
        }
        // In that layout only whole objects leave a disk, and these chats are shorter.
        if self.first_layout() == Layout::V1 {
            return Ok(());
        }
        for node in self.healthy_nodes(patient) {
            self.finishes(patient, archiving::TIMEOUT, &format!("node {node} evicts"), |world| {
                world.run_until(world.now() + SECOND);
                let disks = &world.nodes[node].disks;
                let mut files = disks.iter().flat_map(|disk| disk.files_with(EVICTED_TEXT));
                disks.iter().map(|disk| disk.file_bytes()).sum::<u64>() <= archive.disk_bytes_max
                    || !files.any(|(name, _)| matches!(name, FileName::Chunk(_)))
            })?;
        }
        Ok(())
    }

    /// Receipts wait only for the ill node, and for the archive, whose last step follows all nodes.
    fn check_receipts(&mut self, patient: Patient, deleted: &[SessionId]) -> Outcome {
        // A leader keeps the entries after a snapshot that is on its way.
        let snapshot = match patient.ailment {
            Ailment::SlowDisk | Ailment::SlowNetwork | Ailment::NarrowLink => SNAPSHOT,
            // First the receiver gives up, and then the sender.
            Ailment::StuckDisk => 2 * SNAPSHOT_TIMEOUT.as_micros(),
            _ => 0,
        };
        for chat in deleted {
            let what = format!("the receipt of {chat} names no healthy node");
            self.finishes(patient, PASSES + snapshot, &what, |world| {
                let ill = Holder::Node(MemberId(world.id_of(patient).0));
                let is_excused = |it: &Holder| *it == ill || matches!(it, Holder::Archive(_));
                world.holders_of(chat).is_some_and(|holders| holders.iter().all(is_excused))
            })?;
        }
        Ok(())
    }

    /// The ill node has left all groups, and still runs.
    pub(super) fn check_complete_receipts(
        &mut self,
        patient: Patient,
        deleted: &[SessionId],
    ) -> Outcome {
        deleted.iter().try_for_each(|chat| {
            let what = format!("the receipt of {chat} is complete");
            self.finishes(patient, PASSES + archiving::TIMEOUT, &what, |world| {
                world.holders_of(chat).is_some_and(|holders| holders.is_empty())
            })
        })
    }

    pub(super) fn carry_out_beside(&mut self, patient: Patient, command: &Command) -> Outcome {
        let what = format!("a command for {} succeeds", command.session());
        self.finishes(patient, 0, &what, |world| world.is_carried_out(command))
    }

    pub(super) fn row_of(&mut self, chat: &SessionId) -> Option<Box<SessionRow>> {
        match self.ask_leader(Query::Session(chat.clone())) {
            Some(Reply::Session(row)) => Some(row),
            _ => None,
        }
    }
}

pub(super) fn names(prefix: &str) -> Vec<SessionId> {
    let name = |number| SessionId::new(format!("{prefix}-{number}")).expect("it is not empty");
    (0..CHATS).map(name).collect()
}
