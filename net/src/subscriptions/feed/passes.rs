//! How far a comparison has come. After a *gap*, in which a feed may have missed changes, two
//! passes take turns:
//!
//! - The *recent pass* lists sessions by activity, and soon finds most missed events. It depends on
//!   clocks, and sees neither titles nor deletions.
//! - The *round* lists all sessions by id, and finds every change. It continues from its cursor,
//!   wraps around, and ends where it was at the last gap.

use model::api::RecentPlace;

#[derive(Debug, Default)]
pub(super) struct Passes {
    /// Counts the gaps, so that a page in flight cannot count for a later one.
    gaps: u64,
    /// Where the recent pass continues, if it runs.
    recent: Option<Place>,
    round: Option<Round>,
    /// The last id that the round has compared.
    cursor: Option<Box<str>>,
    is_turn_of_round: bool,
}

#[derive(Debug)]
struct Round {
    /// The cursor at the last gap.
    end: Option<Box<str>>,
    must_wrap: bool,
}

/// The last session of a page. `None` stands for both ends of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    Recent(Option<RecentPlace>),
    ById(Option<Box<str>>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NextPage {
    gaps: u64,
    pub(super) after: Place,
}

impl Passes {
    pub(super) fn at(cursor: Option<Box<str>>) -> Passes {
        Passes { cursor, ..Passes::default() }
    }

    pub(super) fn note_gap(&mut self) {
        self.gaps += 1;
        self.recent = Some(Place::Recent(None));
        self.round = Some(Round { end: self.cursor.clone(), must_wrap: self.cursor.is_some() });
    }

    pub(super) fn next_page(&self) -> Option<NextPage> {
        let recent = self.recent.clone();
        let round = self.round.as_ref().map(|_| Place::ById(self.cursor.clone()));
        let after = if self.is_turn_of_round { round.or(recent) } else { recent.or(round) }?;
        Some(NextPage { gaps: self.gaps, after })
    }

    pub(super) fn advance(&mut self, page: &NextPage, reached: Place) {
        if page.gaps != self.gaps {
            return;
        }

        self.is_turn_of_round = matches!(reached, Place::Recent(_));
        match reached {
            Place::Recent(None) => self.recent = None,
            Place::Recent(Some(_)) => self.recent = Some(reached),
            Place::ById(cursor) => self.advance_round(cursor),
        }
    }

    fn advance_round(&mut self, cursor: Option<Box<str>>) {
        let round = self.round.as_mut().expect("the page belongs to a round");
        self.cursor = cursor;

        if round.must_wrap {
            round.must_wrap = self.cursor.is_some();
        } else if self.cursor.is_none() || (round.end.is_some() && round.end <= self.cursor) {
            self.round = None;
            self.cursor = None;
        }
    }

    pub(super) fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    pub(super) fn has_recent_pass(&self) -> bool {
        self.recent.is_some()
    }

    pub(super) fn are_running(&self) -> bool {
        self.recent.is_some() || self.round.is_some()
    }
}
