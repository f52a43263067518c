//! Clients that change, archive and list sessions.

use model::api::{List, Reply, SessionRow, Visibility};
use model::command::{Command, Patch, PatchRemoving, SetHidden, TitleChange};
use model::error::{CarriedOut, Code};
use model::request::{Query, Request};

use crate::base::count::Reached;
use crate::base::marks;
use crate::base::queue::Time;
use crate::checkers::admin::{Change, Patched, metadata, removed_key, title};
use crate::clients::client::{Client, What};
use crate::clients::ground::Ground;
use crate::clients::worker;

impl Client {
    /// Chooses the next request of a librarian, for any session that exists.
    pub(crate) fn administer(&mut self, ground: &mut Ground) -> Option<What> {
        self.session = self.dice.index(ground.names.len());
        if !ground.is_created(self.session) {
            return None;
        }
        // Only one client changes `archived` flags, so that it knows their state.
        let archivist = self.dice.permille(300) && self.is_archivist(ground);
        match self.dice.below(3) {
            0 => Some(What::List { visibility: self.visibility() }),
            _ if archivist => Some(What::Archive { archived: self.dice.permille(500) }),
            1 => Some(What::Get),
            _ => {
                let admin = &mut ground.admins[self.session];
                let newest = admin.shown.iter().map(|shown| shown.version).max();
                let expected = newest.filter(|_| self.dice.permille(400));
                let (start, end) = (Time(0), Time(0));
                let change = Change::Unknown;
                admin.patches.push(Patched { start, end, expected, change });
                Some(What::Patch { place: admin.patches.len() - 1 })
            }
        }
    }

    fn visibility(&mut self) -> Visibility {
        self.dice.pick(&[Visibility::Active, Visibility::Hidden, Visibility::All])
    }

    pub(crate) fn admin_request(&self, what: &What, ground: &mut Ground, now: Time) -> Request {
        let session = ground.names[self.session].clone();
        match *what {
            What::Patch { place } => {
                let patch = &mut ground.admins[self.session].patches[place];
                (patch.start, patch.end) = (now, now);
                let patch = Patch {
                    session,
                    title: TitleChange::Set(title(place as u64).into()),
                    metadata: Some(metadata(place as u64).into()),
                    expected_version: patch.expected,
                    at: 0,
                };
                let Some(key) = removed_key(place as u64) else { return patch.into() };
                let removing = PatchRemoving { patch, keys: vec![key.into()], expiry: None };
                Command::PatchRemoving(Box::new(removing)).into()
            }
            What::Archive { archived } => {
                Command::SetHidden(SetHidden { session, hidden: archived, at: 0 }).into()
            }
            What::List { visibility } => Query::List(List {
                cursor: None,
                limit: 50,
                visibility,
                metadata: Vec::new(),
                ..List::default()
            })
            .into(),
            What::Create
            | What::Append { .. }
            | What::Get
            | What::Page { .. }
            | What::Blocks { .. } => {
                unreachable!("no librarian's")
            }
        }
    }

    /// Records the outcome of a librarian's change. Returns whether it was carried out.
    pub(crate) fn administered(
        &self,
        what: &What,
        start: Time,
        reply: &Reply,
        ground: &mut Ground,
        now: Time,
    ) -> bool {
        let admin = &mut ground.admins[self.session];
        let done = match reply {
            Reply::Session(row) => Some(row),
            _ => None,
        };
        if let Some(row) = done {
            admin.show(row, (start, now), false);
        }
        let undone = matches!(reply, Reply::Refused(refusal)
            if refusal.code.carried_out() == CarriedOut::No);
        match *what {
            What::Patch { place } => {
                let shows = admin.shown.last().and_then(|shown| shown.by);
                let own = done.filter(|_| shows == Some(place as u64));
                let has_removed = own.is_some() && removed_key(place as u64).is_some();
                ground.counters.reach_times(Reached::MetadataRemoved, u64::from(has_removed));
                let change = match own {
                    Some(row) => Change::Done { version: row.version },
                    None if undone => Change::Refused,
                    None => Change::Unknown,
                };
                let patch = &mut admin.patches[place];
                (patch.end, patch.change) = (now, change);
                let conflict = matches!(reply, Reply::Refused(refusal)
                    if refusal.code == Code::ExpectedVersionConflict);
                ground.counters.reach_times(Reached::VersionConflict, u64::from(conflict));
                done.is_some() || conflict
            }
            What::Archive { archived } => {
                if done.is_some_and(|row| row.hidden != archived) {
                    let text = format!("archived {archived}, and shown otherwise");
                    ground.histories[self.session].wrong.push(text);
                } else if done.is_some() {
                    admin.archived = Some(archived);
                } else {
                    admin.unsure |= !undone;
                }
                done.is_some()
            }
            _ => false,
        }
    }

    /// Records a list that a node has shown.
    pub(crate) fn listed(
        &self,
        rows: &[SessionRow],
        (visibility, node): (Visibility, Option<usize>),
        ground: &mut Ground,
        times: (Time, Time),
    ) {
        ground.counters.reach(Reached::Listed);
        let wrong = &mut ground.histories[self.session].wrong;
        if !rows.is_sorted_by(|one, other| one.id < other.id) {
            wrong.push("a list is out of order".to_owned());
        }
        let hides = |row: &SessionRow| match visibility {
            Visibility::Active => row.hidden,
            Visibility::Hidden => !row.hidden,
            Visibility::All | Visibility::WithExpired => false,
        };
        if rows.iter().any(hides) {
            wrong.push(format!("a list of {visibility:?} shows others"));
        }
        // A former leader may still list a session that its successor has deleted.
        let is_deleted = |row: &&SessionRow| {
            let deletion = ground.deleted.get(&(row.id.clone(), row.created_at));
            deletion.is_some_and(|(by, at)| node == Some(*by) && *at < times.0)
        };
        if let Some(row) = rows.iter().find(is_deleted) {
            wrong.push(format!("a list shows {:?}, which its node has deleted", row.id));
        }
        let is_own = |row: &&SessionRow| {
            let name = row.id.as_str();
            ![marks::NAME, marks::EXPIRING, marks::RESENT, worker::NAME]
                .iter()
                .any(|it| name.starts_with(it))
        };
        for row in rows.iter().filter(is_own) {
            let Some(place) = ground.place_of(&row.id) else {
                // The session with the operators' commands must never be shown.
                let text = format!("a list shows {:?}", row.id);
                ground.histories[self.session].wrong.push(text);
                continue;
            };
            ground.admins[place].show(row, times, true);
        }
    }
}
