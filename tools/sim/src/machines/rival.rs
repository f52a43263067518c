//! A second server on the same archive: a stray cluster, or a copy of the first node's directory.
//! The rival claims the archive again and again, or an operator gives the archive to the rival. As
//! the owner, a stray continues a session as a cluster from an older backup would, or uses the
//! session's id for one of its own. An operator then returns the archive.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use model::api::SessionRow;
use model::archived::{EraseStep, Point};
use model::config::ArchiveLayout;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use objects::Objects;
use objects::erasure::deletion_steps;
use objects::formats::{Line, SessionDocument};
use objects::ownership::{self, Claim, Claimant, Holder, NodeDirectory, Ownership};
use objects::packed::catalog::{Catalog, Tombstones};
use objects::packed::folder;
use objects::packed::part::{Part, SessionState};
use objects::store::{ArchiveResult, Browse, Identity, Layout, Store, WriteOutcome};

use crate::base::count::{Counters, Reached};
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::machines::archiver::{RECHECK, Way};
use crate::machines::tasks::Desk;

/// The ids of the simulated cluster and of the rival.
pub(crate) const CLUSTER: u64 = 1;
const RIVAL: u64 = 2;
/// Microseconds from the start of a check during which the owner may begin changes.
pub(crate) const LEASE: u64 = 2 * RECHECK;
/// What only the rival's event has.
pub(crate) const FOREIGN: &str = "event-of-the-rival";

/// What the checkers know of the rival. Times are true microseconds.
#[derive(Debug)]
pub(crate) struct Contest {
    pub(crate) now: Cell<u64>,
    /// The time in which only the rival may own the archive.
    lease: Cell<(u64, u64)>,
    /// The first node, once it has started.
    pub(crate) original: Cell<Option<Holder>>,
    /// Whether the rival runs on a copy of that node's directory, and so competes only with it.
    is_copy: Cell<bool>,
    /// Whether all faults have ended.
    pub(crate) is_over: Cell<bool>,
    /// The seq of the rival's event, which a request may have written.
    pub(crate) diverged: Cell<Option<Seq>>,
    pub(crate) counters: RefCell<Counters>,
}

impl Contest {
    pub(crate) fn new() -> Rc<Contest> {
        let (now, lease, original, is_copy, is_over, diverged) = Default::default();
        Rc::new(Contest {
            now,
            lease,
            original,
            is_copy,
            is_over,
            diverged,
            counters: Counters::new().into(),
        })
    }

    pub(crate) fn has_rival_owned_since(&self, holder: Holder, moment: u64) -> bool {
        let (from, until) = self.lease.get();
        let is_original = self.original.get().is_some_and(|it| it.node == holder.node);
        (is_original || !self.is_copy.get()) && from <= moment && self.now.get() < until
    }
}

pub(crate) struct Rival {
    desk: Desk,
    objects: Objects<Way>,
    contest: Rc<Contest>,
    dice: Dice,
    /// The session that it continues.
    session: SessionId,
}

impl Rival {
    pub(crate) fn new(desk: Desk, contest: Rc<Contest>, seed: u64, session: SessionId) -> Rival {
        let mut dice = Dice::new(seed, Concern::Rival);
        let randoms = Dice::new(dice.bits(), Concern::Archive);
        let objects =
            Objects::new(Way::new(desk.clone(), randoms), 4).with_new_layout(ArchiveLayout::V1);
        Rival { desk, objects, contest, dice, session }
    }

    pub(crate) async fn run(mut self) {
        let (mut rejected, mut has_had_seat) = (None, false);
        loop {
            self.desk.rest(self.dice.between(100 * MILLI, 2 * SECOND)).await;
            // Without conditional writes, a late write can undo an earlier return.
            self.return_archive(has_had_seat).await;
            let Ok(Some(note)) = self.objects.owner().await else { continue };
            if self.contest.is_over.get() {
                continue;
            }
            let seat = self.contest.original.get().and_then(|it| note.seat(it.node));
            let seat = seat.filter(|_| self.dice.permille(400));
            self.contest.is_copy.set(seat.is_some());
            if let Some(seat) = seat {
                let known = rejected.take().filter(|_| self.dice.permille(300));
                let holder = Holder { directory: self.dice.bits().max(1), ..seat.holder };
                let (was_rejected, copy) =
                    (known.is_some(), known.unwrap_or_else(|| NodeDirectory::in_memory(holder)));
                let (ownership, is_exact) = self.serve(CLUSTER, &copy, false).await;
                let has_claimed =
                    matches!(ownership, Ownership::Claiming { .. } | Ownership::Owner);
                assert!(!(is_exact && was_rejected && has_claimed), "a rejected copy claims again");
                rejected = matches!(ownership, Ownership::RejectedCopy { .. }).then_some(copy);
                has_had_seat |= rejected.is_none();
            } else {
                let holder = Holder { node: 1, directory: 1 };
                let is_forced = self.dice.permille(200);
                if is_forced {
                    self.give_to(RIVAL, holder).await;
                }
                self.serve(RIVAL, &NodeDirectory::in_memory(holder), is_forced).await;
            }
            self.contest.lease.set((0, 0));
            self.return_archive(has_had_seat).await;
        }
    }

    /// One start of a server. It runs until it is rejected, or for some checks as the owner.
    /// Returns how it has ended, and whether the store supports conditional writes.
    async fn serve(
        &mut self,
        cluster: u64,
        directory: &NodeDirectory,
        is_forced: bool,
    ) -> (Ownership, bool) {
        let (mut claim, mut owned, mut known) = (None::<Claim>, 0, None);
        let (contest, mut since) = (Rc::clone(&self.contest), None);
        let checks = self.dice.between(2, 10);
        while owned < checks && !contest.is_over.get() {
            self.desk.rest(RECHECK).await;
            let Ok(identity) = self.objects.identify(known).await else { continue };
            known = Some(identity);
            let (began, random) = (contest.now.get(), self.dice.bits().max(1));
            let check_ms = RECHECK / MILLI;
            let own = Claimant { cluster, check_ms, random, directory };
            let before = claim.unwrap_or_else(|| Claim::new(own, identity.id));
            let check = before.check((&self.objects, identity.id), own, || self.desk.now().0);
            let Ok(checked) = check.await else { continue };
            claim = Some(checked);
            match checked.ownership() {
                Ownership::Unknown | Ownership::Claiming { .. } => continue,
                Ownership::Rejected { .. } | Ownership::RejectedCopy { .. } => {
                    self.reach(if cluster == RIVAL {
                        Reached::RivalRejected
                    } else {
                        Reached::CopyRejected
                    });
                    break;
                }
                Ownership::Owner => owned += 1,
            }
            // An operator does not wait for the former owner's leases, and its clocks may be slow.
            let grace = if is_forced { LEASE + LEASE / 10 } else { 0 };
            let from = *since.get_or_insert(contest.now.get() + grace);
            // Without conditional writes, a late write can return the archive to the former owner.
            if identity.capabilities.has_conditional_writes {
                contest.lease.set((from, began + LEASE));
            }
            if owned == 1 && cluster == CLUSTER {
                self.reach(Reached::CopyTookOver);
            } else if owned == 1 {
                self.reach(if is_forced { Reached::RivalForced } else { Reached::RivalTookOver });
                if contest.diverged.get().is_none() {
                    let diverges = identity.layout != Layout::V1 && self.dice.permille(400);
                    let _written =
                        if diverges { self.diverge().await } else { self.reuse_id(identity).await };
                }
            }
        }
        (
            claim.unwrap_or_default().ownership(),
            known.is_some_and(|it| it.capabilities.has_conditional_writes),
        )
    }

    async fn return_archive(&self, with_seat: bool) {
        let Some(holder) = self.contest.original.get() else { return };
        let Ok(Some(note)) = self.objects.owner().await else { return };
        let is_seated = !with_seat || note.seats.iter().any(|seat| seat.holder == holder);
        if note.cluster != CLUSTER || !is_seated {
            self.give_to(CLUSTER, holder).await;
        }
    }

    async fn give_to(&self, cluster: u64, holder: Holder) {
        while ownership::give_to(&self.objects, cluster, holder).await != Ok(WriteOutcome::Written)
        {
            self.desk.rest(50 * MILLI).await;
        }
    }

    /// Creates a session with the id of an archived one, and deletes it. A restore must not return
    /// it meanwhile, and the final audit finds any harm to the cluster's session.
    async fn reuse_id(&self, identity: Identity) -> ArchiveResult<()> {
        let (bucket, marked, catalog) =
            (self.objects.bucket(), Tombstones::default(), Catalog::default());
        let restore = async || catalog.session(bucket, &marked, &self.session).await;
        let document = match identity.layout {
            Layout::V1 => self.objects.session(&self.session).await?,
            Layout::Mixed | Layout::Packed => restore().await?.map(|it| it.state.document),
        };
        let Some(document) = document else { return Ok(()) };
        let row = document.row(Seq(0))?;
        let at = Micros(row.created_at.0 + self.contest.now.get());
        let row = SessionRow { created_at: at, updated_at: at, ..row };
        let life = NumberedLife::of(&row, 0);
        if identity.layout == Layout::V1 {
            let written = self.objects.write_session(&life, &row, None).await;
            assert!(written.is_err(), "a stray has replaced a session");
        } else {
            let document = SessionDocument::of(&row, 0);
            let state = SessionState { document, context: None, record: None, updated_at: at };
            let (life, base, lines) = (life.clone(), Point::default(), Vec::new());
            let part =
                Part { incarnation: life, state, captured_at: at, base, lines, tombstones: None };
            if folder::put(bucket, &part.encode()).await.is_ok() {
                assert!(restore().await.is_err(), "a restore chooses one of two sessions");
            }
        }
        self.reach(Reached::StrayReusedId);
        let what = EraseStep::Objects { archive: identity.id, deleted_at: at };
        while deletion_steps::erase_step(&self.objects, &life, what.clone()).await.is_err() {
            self.desk.rest(50 * MILLI).await;
        }
        Ok(())
    }

    /// Writes an object with an event that the cluster never had.
    async fn diverge(&self) -> ArchiveResult<()> {
        let (bucket, marked) = (self.objects.bucket(), Tombstones::default());
        let found = Catalog::default().session(bucket, &marked, &self.session).await?;
        let Some(history) = found else { return Ok(()) };
        let (base, seq) = (history.stored, history.stored.seq.next());
        let json = format!(
            r#"{{"seq":{seq},"type":"{FOREIGN}","payload":{{}},"inserted_at":"2025-01-01T00:00:00.000000Z"}}"#
        );
        let (lines, captured_at) = (vec![Line::of_event(seq, json.into())], self.desk.now().1);
        let state = SessionState { record: None, ..history.state };
        let part = Part {
            incarnation: history.incarnation,
            state,
            captured_at,
            base,
            lines,
            tombstones: None,
        };
        self.contest.diverged.set(Some(seq));
        folder::put(bucket, &part.encode()).await
    }

    fn reach(&self, place: Reached) {
        self.contest.counters.borrow_mut().reach(place);
    }
}
