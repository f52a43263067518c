//! Lets the tokens of different uploads share a round of replication, with its syncs and frames.
//! While several tokens await their quorum, the leader holds further ones for the next round.
//!
//! The shard has neither checked nor proposed a held token. To all other code, it is a request that
//! arrives later.

use model::command::Command;
use model::ids::Now;
use model::limits::{HELD_TOKEN_BYTES_MAX, HELD_TOKENS_MAX, TOKEN_HOLD_MICROS};
use model::request::{Request, What};
use model::run::Appends;
use raft::Index;

use crate::effect::Ticket;
use crate::shard::Shard;

#[derive(Debug, Default)]
pub(crate) struct TokenRounds {
    /// The newest tokens' entries that may lack their quorum, each with its group's slot.
    entries: Vec<(usize, Index)>,
    /// Whether enough of them are from earlier turns, which no token can join.
    is_holding: bool,
    /// In the order of their arrival. Invariant: empty unless `is_holding`.
    held: Vec<(Ticket, Request)>,
    /// The monotonic time at which the first of them has waited long enough.
    due_at: Option<u64>,
}

/// Whether a command has a few lines from the middle of an upload.
fn is_token(request: &Request) -> bool {
    let What::Do(Command::AppendWith(with)) = &request.what else { return false };
    matches!(&with.events, Appends::Lines(lines) if !lines.lines.is_empty())
        && !with.closes
        && request.bytes() <= HELD_TOKEN_BYTES_MAX
}

impl Shard {
    /// The monotonic time by which the shard needs a turn, even without an input or a tick.
    pub fn turn_due_at(&self) -> Option<u64> {
        self.waiting.tokens.due_at
    }

    /// Whether a command for a group must go through [`Shard::command_in_round`].
    #[inline]
    pub(super) fn uses_rounds(&self, slot: usize) -> bool {
        self.waiting.tokens.is_holding || 1 < self.groups[slot].node.membership().voters.len()
    }

    /// Holds a token for the next round, or handles a command after all held tokens.
    #[inline(never)]
    pub(super) fn command_in_round(
        &mut self,
        slot: usize,
        ticket: Ticket,
        request: Request,
        now: Now,
    ) {
        if !is_token(&request) || !self.groups[slot].is_serving() {
            self.release_tokens(now);
            return self.command(slot, ticket, request, now);
        }

        let rounds = &mut self.waiting.tokens;
        if !rounds.is_holding {
            return self.join_round(slot, ticket, request, now);
        }
        rounds.due_at.get_or_insert(now.monotonic + TOKEN_HOLD_MICROS);
        rounds.held.push((ticket, request));
        if rounds.held.len() == HELD_TOKENS_MAX {
            self.release_tokens(now);
        }
    }

    /// Begins the next round if it is due. Its entries then leave together with the commit notices
    /// of the previous one.
    #[inline]
    pub(crate) fn advance_token_rounds(&mut self, now: Now) {
        let rounds = &mut self.waiting.tokens;
        if rounds.entries.is_empty() {
            return;
        }
        rounds.entries.retain(|(slot, index)| {
            let group = &self.groups[*slot];
            group.node.status().committed < *index && group.is_serving()
        });

        let are_few = rounds.entries.len() < self.options.awaited_tokens_min;
        if rounds.due_at.is_some_and(|at| are_few || at <= now.monotonic) {
            self.release_tokens(now);
        }
        let rounds = &mut self.waiting.tokens;
        rounds.is_holding = self.options.awaited_tokens_min <= rounds.entries.len();
    }

    #[inline(never)]
    fn release_tokens(&mut self, now: Now) {
        let rounds = &mut self.waiting.tokens;
        if rounds.due_at.take().is_none() {
            return;
        }
        // A group that has lost its quorum must not delay the later rounds of all others.
        rounds.entries.clear();
        rounds.is_holding = false;

        for (ticket, request) in std::mem::take(&mut rounds.held) {
            match self.refusal_until_compared(&request) {
                Some(refusal) => self.turn.replies.push((ticket, refusal.into())),
                None => {
                    // A split may have moved the session meanwhile.
                    let slot = self.home(request.session().expect("it is an append").as_str());
                    self.join_round(slot, ticket, request, now);
                }
            }
        }
    }

    fn join_round(&mut self, slot: usize, ticket: Ticket, request: Request, now: Now) {
        self.command(slot, ticket, request, now);
        self.waiting.tokens.entries.push((slot, self.groups[slot].node.status().last));
    }
}
