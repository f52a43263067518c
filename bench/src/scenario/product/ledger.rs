//! What the traffic has written, and the checks of what it reads.

use std::time::{Duration, Instant};

use crate::scenario::product::store::{Chat, SIDEBAR_CHATS};

/// A longer chat gets no further turn, so that its history fits one page.
const MESSAGES_MAX: usize = 100;
/// A sidebar may have either order for chats that were used within this time of each other.
const ORDER_MARGIN: Duration = Duration::from_secs(1);

/// The chats of each user.
#[derive(Debug)]
pub(crate) struct Ledger(Vec<Vec<Entry>>);

#[derive(Debug)]
struct Entry {
    /// Each text, with the time of its acknowledgement.
    messages: Vec<(String, Option<Instant>)>,
    state: State,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum State {
    /// A turn is in progress, or has failed.
    Busy,
    /// With the times of its last turn.
    Idle {
        began: Instant,
        ended: Instant,
    },
    Deleted(Instant),
}

impl Ledger {
    pub(crate) fn new(users: usize) -> Ledger {
        Ledger((0..users).map(|_| Vec::new()).collect())
    }

    /// Adds a busy chat.
    pub(crate) fn add(&mut self, user: usize) -> Chat {
        self.0[user].push(Entry { messages: Vec::new(), state: State::Busy });
        Chat { user, number: self.0[user].len() - 1 }
    }

    pub(super) fn takes_turn(&self, chat: Chat) -> bool {
        let Entry { messages, state } = &self.0[chat.user][chat.number];
        matches!(state, State::Idle { .. }) && messages.len() < MESSAGES_MAX
    }

    pub(crate) fn set(&mut self, chat: Chat, state: State) {
        self.0[chat.user][chat.number].state = state;
    }

    /// Records a message before its first byte is sent.
    pub(crate) fn send(&mut self, chat: Chat, text: &str) {
        self.0[chat.user][chat.number].messages.push((text.to_owned(), None));
    }

    pub(crate) fn acknowledge(&mut self, chat: Chat, now: Instant) {
        let messages = &mut self.0[chat.user][chat.number].messages;
        messages.last_mut().expect("it was sent").1 = Some(now);
    }

    /// Checks a page. It must reach the newest message that was acknowledged before the request.
    /// Only a later message may be incomplete.
    pub(crate) fn check_messages(
        &self,
        chat: Chat,
        last: Option<usize>,
        requested: Instant,
        page: &[String],
    ) -> Result<(), String> {
        let entry = &self.0[chat.user][chat.number];
        let all = if entry.was_deleted(requested) { &[][..] } else { &entry.messages[..] };
        let stored = all.iter().filter(|it| it.1.is_some_and(|at| at < requested)).count();
        let ends_at = |end: usize| {
            let places = end.saturating_sub(last.unwrap_or(end))..end;
            let is_right = |(place, text): (usize, &String)| {
                let may_be_live = stored <= place && place + 1 == end;
                if may_be_live { all[place].0.starts_with(text) } else { all[place].0 == *text }
            };
            places.len() == page.len() && places.zip(page).all(is_right)
        };
        if (stored..=all.len()).any(ends_at) {
            return Ok(());
        }
        Err(format!("a page of {} messages differs from the {stored} of {chat}", page.len()))
    }

    /// Checks that a sidebar is full, and has only existing chats of its user, newest first.
    pub(crate) fn check_sidebar(
        &self,
        user: usize,
        requested: Instant,
        ids: &[String],
    ) -> Result<(), String> {
        let wrong = |what: String| Err(format!("the sidebar of user {user} {what}"));
        if ids.len() != SIDEBAR_CHATS {
            return wrong(format!("has {} chats", ids.len()));
        }
        let existing = self.0[user].iter().enumerate().filter(|it| !it.1.was_deleted(requested));
        let mut rest: Vec<_> =
            existing.map(|(number, it)| (Chat { user, number }.to_string(), it.state)).collect();
        for id in ids {
            let Some(place) = rest.iter().position(|it| it.0 == *id) else {
                return wrong(format!("has {id}, which is repeated, deleted or not the user's"));
            };
            let State::Idle { ended: used, .. } = rest.swap_remove(place).1 else { continue };
            let is_newer = |state| match state {
                State::Idle { began, ended } => used + ORDER_MARGIN < began && ended < requested,
                State::Busy | State::Deleted(_) => false,
            };
            if let Some((newer, _)) = rest.iter().find(|it| is_newer(it.1)) {
                return wrong(format!("lacks {newer} before {id}"));
            }
        }
        Ok(())
    }
}

impl Entry {
    fn was_deleted(&self, before: Instant) -> bool {
        matches!(self.state, State::Deleted(at) if at <= before)
    }
}
