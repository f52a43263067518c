//! Wall clocks go wrong in the two ways that no node can detect, and are corrected. Every chat
//! whose time has not come must survive that, although its client keeps creating it.

use model::api::Reply;
use model::command::Command;
use model::creation::CreateSession;
use model::error::Code;
use model::expiry::Expiry;
use model::ids::SessionId;
use model::request::Query;

use super::duties::names;
use super::{Outcome, Patient};
use crate::base::queue::{MILLI, SECOND};
use crate::machines::disk::End;
use crate::machines::node::EXPIRED_KEPT;
use crate::world::World;
use crate::world::audits::probes::{append_text, plain_chat};

/// Far longer than the audit, and shorter than the error of a clock.
const TTL_SECONDS: u32 = 300;
const TTL: u64 = TTL_SECONDS as u64 * SECOND;
/// The nodes have exchanged their clocks by then, and the leaders have acted on them.
const EXCHANGE: u64 = 3 * SECOND;

impl World {
    pub(super) fn endure_undetected_clocks(&mut self, patient: Patient) -> Outcome {
        self.endure_clock_beside_down_node(patient)?;
        self.endure_error_of_all_clocks(patient)?;
        // The leaderships return to the nodes that should have them.
        self.run_until(self.now() + EXCHANGE);
        Ok(())
    }

    /// One clock jumps, at a start or while its node runs. No chat may be hidden even for a moment.
    fn endure_clock_beside_down_node(&mut self, patient: Patient) -> Outcome {
        let nodes: Vec<usize> = self.write.iter().copied().collect();
        let index = self.turns.index(nodes.len());
        let (wrong, down) = (nodes[index], nodes[(index + 1) % nodes.len()]);
        let mut chats = self.create_timed_chats(patient, "before")?;

        self.end(down, End::Kill, None);
        if self.turns.permille(500) {
            self.end(wrong, End::Kill, Some(300 * MILLI));
        }
        let error = self.turns.between(2 * TTL, 24 * TTL).cast_signed();
        let error = if self.turns.permille(500) { error } else { -error };
        self.nodes[wrong].clock.jump(error);
        self.run_until(self.now() + EXCHANGE);
        // A leader whose clock may be slow refuses these.
        for chat in names("meanwhile") {
            let commands = [create_timed(&chat), append_text(&chat, "timed")];
            if commands.iter().all(|command| self.is_carried_out(command)) {
                chats.push(chat);
            }
        }
        self.check_shown(patient, &chats)?;

        self.start(down);
        self.run_until(self.now() + EXCHANGE);
        self.nodes[wrong].clock.synchronize();
        self.run_until(self.now() + EXCHANGE);
        self.check_shown(patient, &chats)
    }

    /// The chats expire, and must return: the correction precedes their deletion.
    fn endure_error_of_all_clocks(&mut self, patient: Patient) -> Outcome {
        let chats = self.create_timed_chats(patient, "returning")?;
        self.nodes.iter_mut().for_each(|node| node.clock.jump((2 * TTL).cast_signed()));
        self.run_until(self.now() + EXPIRED_KEPT.as_micros() / 2);
        self.nodes.iter_mut().for_each(|node| node.clock.synchronize());

        chats.iter().step_by(2).try_for_each(|chat| self.check_id_is_taken(patient, chat))?;
        chats.iter().try_for_each(|chat| {
            self.finishes(patient, 0, &format!("{chat} returns"), |world| {
                world.row_of(chat).is_some_and(|row| row.last_seq.0 > 0)
            })
        })
    }

    fn create_timed_chats(&mut self, patient: Patient, prefix: &str) -> Outcome<Vec<SessionId>> {
        let chats = names(prefix);
        for chat in &chats {
            self.carry_out_beside(patient, &create_timed(chat))?;
            self.carry_out_beside(patient, &append_text(chat, "timed"))?;
        }
        Ok(chats)
    }

    fn check_shown(&mut self, patient: Patient, chats: &[SessionId]) -> Outcome {
        for chat in chats {
            let mut is_shown = false;
            self.finishes(patient, 0, &format!("{chat} is read"), |world| {
                let reply = world.ask_leader(Query::Session(chat.clone()));
                is_shown = matches!(&reply, Some(Reply::Session(row)) if row.last_seq.0 > 0);
                matches!(reply, Some(Reply::Session(_)))
                    || is_refused(&reply, Code::SessionNotFound)
            })?;
            if !is_shown {
                return Err(format!("one wrong clock has ended {chat}"));
            }
            self.check_id_is_taken(patient, chat)?;
        }
        Ok(())
    }

    fn check_id_is_taken(&mut self, patient: Patient, chat: &SessionId) -> Outcome {
        let mut is_replaced = false;
        self.finishes(patient, 0, &format!("the creation of {chat} is decided"), |world| {
            let reply = world.ask_leader(create_timed(chat));
            is_replaced = matches!(reply, Some(Reply::Session(_)));
            is_replaced || is_refused(&reply, Code::SessionExists)
        })?;
        if is_replaced {
            Err(format!("a new chat has replaced {chat} before its time"))
        } else {
            Ok(())
        }
    }
}

fn create_timed(chat: &SessionId) -> Command {
    let create = CreateSession::empty(plain_chat(chat), Some(Expiry::After(TTL_SECONDS)), None);
    Command::CreateSession(Box::new(create))
}

fn is_refused(reply: &Option<Reply>, code: Code) -> bool {
    matches!(reply, Some(Reply::Refused(refusal)) if refusal.code == code)
}
