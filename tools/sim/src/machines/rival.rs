//! A second cluster on the same archive, as in a drill. The rival claims the archive again and
//! again, or an operator gives the archive to the rival. As the owner, the rival continues a
//! session as a cluster from an older backup would. An operator then returns the archive.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use model::ids::{Seq, SessionId};
use objects::Objects;
use objects::event::Line;
use objects::ownership::{self, Claim, OwnerNote, Ownership};
use objects::packed::catalog::{Catalog, Marked};
use objects::packed::folder;
use objects::packed::part::{Part, State};
use objects::store::{Layout, Store, Trouble};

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
    /// Whether all faults have ended.
    pub(crate) is_over: Cell<bool>,
    /// The seq of the rival's event, which a request may have written.
    pub(crate) diverged: Cell<Option<Seq>>,
    pub(crate) counters: RefCell<Counters>,
}

impl Contest {
    pub(crate) fn new() -> Rc<Contest> {
        let (now, lease, is_over, diverged) = Default::default();
        Rc::new(Contest { now, lease, is_over, diverged, counters: Counters::new().into() })
    }

    pub(crate) fn has_rival_owned_since(&self, moment: u64) -> bool {
        let (from, until) = self.lease.get();
        from <= moment && self.now.get() < until
    }
}

pub(crate) fn note(cluster: u64, check_micros: u64, random: u64) -> OwnerNote {
    OwnerNote { cluster, check_ms: check_micros / MILLI, claim: random.max(1) }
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
        let objects = Objects::new(Way::new(desk.clone(), randoms), 4);
        objects.upgrade();
        Rival { desk, objects, contest, dice, session }
    }

    pub(crate) async fn run(mut self) {
        while !self.contest.is_over.get() {
            self.desk.rest(self.dice.between(100 * MILLI, 3 * SECOND)).await;
            if !matches!(self.objects.owner().await, Ok(Some(_))) {
                continue;
            }
            let is_forced = self.dice.permille(150);
            if is_forced {
                self.give_to(RIVAL).await;
            }
            self.serve(is_forced).await;
            self.contest.lease.set((0, 0));
            if !self
                .objects
                .owner()
                .await
                .is_ok_and(|it| it.is_some_and(|it| it.cluster == CLUSTER))
            {
                self.give_to(CLUSTER).await;
            }
        }
    }

    /// One start of a server. It runs until it is rejected, or for some checks as the owner.
    async fn serve(&mut self, is_forced: bool) {
        let (mut claim, mut owned, mut known) = (Claim::default(), 0, None);
        let (contest, mut since) = (Rc::clone(&self.contest), None);
        let checks = self.dice.between(2, 10);
        while owned < checks && !contest.is_over.get() {
            self.desk.rest(RECHECK).await;
            let Ok(identity) = self.objects.identify(known).await else { continue };
            known = Some(identity);
            let (began, own) = (contest.now.get(), note(RIVAL, RECHECK, self.dice.bits()));
            let Ok(checked) = claim.check(&self.objects, own, || self.desk.now().0).await else {
                continue;
            };
            claim = checked;
            match claim.ownership() {
                Ownership::Unknown | Ownership::Claiming { .. } => continue,
                Ownership::Rejected { .. } => return self.reach(Reached::RivalRejected),
                Ownership::Owner => owned += 1,
            }
            // An operator does not wait for the former owner's leases, and its clocks may be slow.
            let grace = if is_forced { LEASE + LEASE / 10 } else { 0 };
            let from = *since.get_or_insert(contest.now.get() + grace);
            // Without conditional writes, a late write can return the archive to the former owner.
            if identity.conditional {
                contest.lease.set((from, began + LEASE));
            }
            if owned == 1 {
                self.reach(if is_forced { Reached::RivalForced } else { Reached::RivalTookOver });
                let may_diverge = identity.layout != Layout::V1 && contest.diverged.get().is_none();
                if may_diverge && self.dice.permille(300) {
                    let _written = self.diverge().await;
                }
            }
        }
    }

    async fn give_to(&self, cluster: u64) {
        while ownership::give_to(&self.objects, cluster).await != Ok(true) {
            self.desk.rest(50 * MILLI).await;
        }
    }

    /// Writes an object with an event that the cluster never had.
    async fn diverge(&self) -> Result<(), Trouble> {
        let (bucket, marked) = (self.objects.bucket(), Marked::default());
        let found = Catalog::default().session(bucket, &marked, &self.session).await?;
        let Some(history) = found else { return Ok(()) };
        let (base, seq) = (history.stored, history.stored.seq.next());
        let json = format!(
            r#"{{"seq":{seq},"type":"{FOREIGN}","payload":{{}},"inserted_at":"2025-01-01T00:00:00.000000Z"}}"#
        );
        let (lines, captured_at) = (vec![Line::of_event(seq, json.into())], self.desk.now().1);
        let state = State { record: None, ..history.state };
        let part = Part { life: history.life, state, captured_at, base, lines, marks: None };
        self.contest.diverged.set(Some(seq));
        folder::put(bucket, &part.encode()).await
    }

    fn reach(&self, place: Reached) {
        self.contest.counters.borrow_mut().reach(place);
    }
}
