//! The requests that audits send once the clients have stopped.

use histories::dice::noise;
use model::api::Reply;
use model::command::{Append, Command, Create, Dedupe, Principal};
use model::ending::{Delete, Holder};
use model::error::Code;
use model::ids::SessionId;
use model::request::{Query, Request};

use crate::base::queue::{MILLI, Time};
use crate::world::World;

pub(in crate::world) const EVENT_BYTES: usize = 2_000;

impl World {
    /// Runs until a condition holds. Returns `false` if it does not hold by the deadline.
    #[must_use]
    pub(in crate::world) fn holds_by(
        &mut self,
        deadline: Time,
        mut is_so: impl FnMut(&mut World) -> bool,
    ) -> bool {
        while !is_so(self) {
            if deadline <= self.now() {
                return false;
            }
            self.run_until(self.now() + 50 * MILLI);
        }
        true
    }

    /// Sends a request to the leader of its session's group.
    pub(in crate::world) fn ask_leader(&mut self, request: impl Into<Request>) -> Option<Reply> {
        let request = request.into();
        let session = request.session().expect("the request is for one session");
        let leader = self.leader_with_quorum(self.group_of(session.as_str()))?;
        self.ask_one(leader, request)
    }

    /// Sends a command once. Returns whether this attempt or an earlier one was carried out.
    pub(in crate::world) fn is_carried_out(&mut self, command: &Command) -> bool {
        match self.ask_leader(command.clone()) {
            Some(Reply::Refused(refusal)) => refusal.code == Code::SessionExists,
            Some(Reply::NotLeader { .. }) | None => false,
            Some(_) => true,
        }
    }

    /// What the receipt of a deleted session waits for, if its leader responds.
    pub(in crate::world) fn holders_of(&mut self, chat: &SessionId) -> Option<Vec<Holder>> {
        match self.ask_leader(Query::Deletion(chat.clone(), None)) {
            Some(Reply::Deletion(receipt)) => Some(receipt.waiting_for),
            _ => None,
        }
    }
}

pub(in crate::world) fn plain_chat(chat: &SessionId) -> Create {
    let (session, creator) = (chat.clone(), Principal::service());
    Create { session, title: None, metadata: "{}".into(), creator, at: 0 }
}

pub(in crate::world) fn create(chat: &SessionId) -> Command {
    Command::CreateSession(Box::new(plain_chat(chat).into()))
}

/// An event that does not compress.
pub(in crate::world) fn append(chat: &SessionId, number: u64) -> Command {
    append_text(chat, &noise(number, EVENT_BYTES))
}

pub(in crate::world) fn append_text(chat: &SessionId, text: &str) -> Command {
    Command::Append(Append {
        session: chat.clone(),
        fragment: format!(r#""type":"t","payload":"{text}""#).into(),
        dedupe: Dedupe::Nothing,
        expected_seq: None,
        fingerprint: [0; 16],
        at: 0,
    })
}

pub(in crate::world) fn delete(chat: &SessionId) -> Command {
    Command::Delete(Box::new(Delete { session: chat.clone(), created_at: None, life: 0, at: 0 }))
}
