//! Client requests: commands are proposed by the group's leader. Reads wait until the applied state
//! is as new as any acknowledged write.

use std::collections::{BTreeMap, VecDeque};

use model::api::{Follow, GroupRow, GroupsPage, Reply, Unarchived, UnarchivedRow, Watch};
use model::archived::LivesInArchive;
use model::cluster::MemberId;
use model::command::{Command, Principal};
use model::doubling::HashRange;
use model::ending::{Delete, Deletion};
use model::error::{Code, Refusal};
use model::fence::Fence;
use model::ids::{ArchiveId, Duration, GroupId, Micros, Now, SessionId};
use model::intent::is_reserved;
use model::limits::{ANSWER_SECONDS, BLOCK_CACHE_SHARE, RESPONSE_BYTES_SMALL, RESPONSES_BYTES_MAX};
use model::reconcile::{Hold, Reconcile};
use model::request::{Properties, Query, ReplyMemory, Request, What};
use raft::NodeId;

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::effect::{TailId, Ticket};
use crate::files::kept_blocks::Retention::{UntilDisplaced, UntilPassed};
use crate::readers::block_pages::BlockPages;
use crate::readers::lists::Lists;
use crate::readers::pages::Pages;
use crate::shard::clients::damaged_records::Discarding;
use crate::shard::clients::listing::Listing;
use crate::shard::clients::parked::Resume;
use crate::shard::clients::summarizing::Summarizing;
use crate::shard::groups::group::{Group, Read};
use crate::shard::groups::replica::{Contents, Replica};
use crate::shard::{GroupSlot, Shard};
use crate::state::context::not_found;
use crate::state::ending::deletion;
use crate::state::ending::deletions::{Key, RECEIPT_RETENTION, Record};
use crate::state::forks::Role;
use crate::state::machine::UNKNOWN;
use crate::state::residency::loading::Reach;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::state::unarchived::ScanStep;
use crate::state::unarchived::page::PageDraft;
use crate::tables::Unread;

/// Reads of clients that are under way.
#[derive(Debug)]
pub(crate) struct Queries {
    /// Slots of groups with reads that came in this turn.
    gathering: Vec<GroupSlot>,
    /// Identifies the next heartbeat round for reads.
    next_round: u64,
    pub(crate) pages: Pages,
    pub(crate) block_pages: BlockPages,
    pub(crate) lists: Lists,
    pub(super) listing: Listing,
    pub(super) summarizing: Summarizing,
    /// Requests of archivers for events that are not archived.
    archivers: VecDeque<(Ticket, Unarchived)>,
    /// The response to the first of them, so far.
    draft: Option<PageDraft>,
    /// Whether they wait for pages of tables.
    archivers_wait: bool,
    /// Steps of the node's comparison that wait for the disk.
    pub(super) inventories: Vec<(Ticket, Reconcile)>,
    pub(super) hold: Hold,
    pub(super) discarding: Option<Discarding>,
}

impl Queries {
    /// Numbers heartbeat rounds from `first_round` on.
    pub(crate) fn new(first_round: u64) -> Queries {
        Queries {
            gathering: Vec::new(),
            next_round: first_round,
            pages: Pages::default(),
            block_pages: BlockPages::default(),
            lists: Lists::default(),
            listing: Listing::default(),
            summarizing: Summarizing::default(),
            archivers: VecDeque::new(),
            draft: None,
            archivers_wait: false,
            inventories: Vec::new(),
            hold: Hold::NONE,
            discarding: None,
        }
    }

    /// Lets those continue that have waited for pages of tables.
    pub(crate) fn resume(&mut self) {
        self.lists.resume();
        self.archivers_wait = false;
    }

    /// Whether some can go on without another input.
    pub(crate) fn have_work(&self) -> bool {
        self.have_work_for_clients() || !(self.archivers.is_empty() || self.archivers_wait)
    }

    pub(crate) fn have_paused_pages(&self) -> bool {
        self.pages.has_paused() || self.block_pages.has_compressed()
    }

    pub(crate) fn have_work_for_clients(&self) -> bool {
        !self.lists.is_empty() || !self.gathering.is_empty() || self.have_paused_pages()
    }
}

impl Shard {
    /// Builds a reply of about so many bytes, unless it is large and memory is short. Its core has
    /// not seen this turn's other replies yet.
    pub(crate) fn within_memory(
        &self,
        memory: Option<ReplyMemory>,
        bytes: usize,
        build: impl FnOnce() -> Reply,
    ) -> Reply {
        if let Some(memory) = memory.filter(|_| bytes > RESPONSE_BYTES_SMALL) {
            let others: usize = self.turn.replies.iter().map(|(_, reply)| reply.bytes()).sum();
            if bytes as u64 > memory.bytes_max() || others + bytes > RESPONSES_BYTES_MAX {
                return ReplyMemory::refusal().into();
            }
        }
        build()
    }

    /// Does one slice of the work of each kind of page.
    pub(crate) fn continue_pages(&mut self) {
        let Queries { pages, block_pages, .. } = &mut self.queries;
        self.turn.replies.extend(pages.resume(&self.machine, &mut self.reads));
        block_pages.expand(&self.machine, &mut self.reads, &mut self.turn.replies);
        for (read, events) in self.reads.continue_checks() {
            self.chunk_block_read(read, events);
        }
    }

    /// Gives the block cache a part of the event budget that new events do not need.
    pub(crate) fn limit_kept_blocks(&mut self) {
        let budget = self.options.hot_bytes_max;
        let free = budget.saturating_sub(self.machine.hot_bytes.held);
        self.reads.kept.limit(free.min(budget / BLOCK_CACHE_SHARE));
    }

    /// Answers archivers once there are events to archive.
    pub(crate) fn answer_archivers(&mut self, now: Now) {
        for (ticket, step) in std::mem::take(&mut self.queries.inventories) {
            self.reconcile(ticket, step, now);
        }
        while let Some((ticket, request)) = self.queries.archivers.pop_front() {
            let (is_crowded, records) = (self.is_crowded(), self.slice_records());
            let groups = self.groups_that(Group::is_serving);
            let knows = if self.queries.draft.is_some() {
                Ok(true)
            } else {
                self.options.limit_backlog(&mut self.machine);
                let dirtied_max = self.room_to_scan(request.archive, now);
                self.machine.knows_unarchived(
                    (request.archive, &groups),
                    &mut self.pages,
                    is_crowded,
                    ScanStep { records, dirtied_max },
                )
            };
            self.queries.archivers_wait = knows == Err(Unread::Pending);
            if let Err(Unread::Damaged(damage)) = knows {
                let refusal = Refusal::because(Code::ArchiveReadUnavailable, damage.to_string());
                self.turn.replies.push((ticket, refusal.into()));
                continue;
            }
            if knows != Ok(true) {
                return self.queries.archivers.push_front((ticket, request));
            }
            let draft = self.queries.draft.take();
            let mut draft = draft.unwrap_or_else(|| self.machine.begin_page(request, &groups));
            let earlier = draft.page.rows.len();
            let is_complete = self.machine.fill_page(&mut draft, &groups, records);
            self.add_archive(request.archive, &draft.page.rows[earlier..], now);
            if !is_complete {
                self.queries.draft = Some(draft);
                return self.queries.archivers.push_front((ticket, request));
            }
            let page = draft.page;
            #[cfg(feature = "sabotage")]
            let page = {
                let mut page = page;
                if self.options.sabotage == Some(Sabotage::SkipLastUnarchived) {
                    page.rows.retain(|it| it.archived_seq.next() != it.row.last_seq);
                }
                page
            };
            self.turn.replies.push((ticket, Reply::Unarchived(Box::new(page))));
        }
    }

    /// Has the sessions of a page that another archive has remember both archives. A mark would not
    /// do: an archive also gets the rows of sessions whose events it never gets.
    fn add_archive(&mut self, archive: ArchiveId, rows: &[UnarchivedRow], now: Now) {
        let mut by_group: BTreeMap<GroupId, Vec<(SessionId, u64)>> = BTreeMap::new();
        let sessions = &self.machine.sessions;
        for row in rows.iter().filter(|row| row.archived_seq.0 == 0) {
            let session = sessions.find(row.row.id.as_str()).map(|slot| sessions.get(slot));
            if let Some(session) = session.filter(|session| session.is_new_in(archive)) {
                by_group.entry(session.group).or_default().push((row.row.id.clone(), row.life));
            }
        }
        for (group, lives) in by_group {
            let command = Command::AddArchive(Box::new(LivesInArchive { archive, lives }));
            self.propose_own(self.slot_of(group), command, now);
        }
    }

    pub(crate) fn ask(&mut self, ticket: Ticket, request: Request, now: Now) {
        if let Some(refusal) = self.refusal_until_compared(&request) {
            return self.turn.replies.push((ticket, refusal.into()));
        }
        match request.what {
            What::See(Query::Reconcile(step)) => self.reconcile(ticket, *step, now),
            What::See(Query::List(list)) => {
                let reply = self.queries.lists.open(ticket, list);
                self.turn.replies.extend(reply.map(|reply| (ticket, reply)));
            }
            What::See(Query::Unarchived(unarchived)) => {
                self.queries.archivers.push_back((ticket, unarchived));
            }
            What::See(Query::Term(session)) => {
                let reply = self.term_of(&session);
                self.turn.replies.push((ticket, reply));
            }
            What::See(Query::Groups(page)) => {
                let reply = Reply::Groups(self.rows_of_led(page));
                self.turn.replies.push((ticket, reply));
            }
            What::Do(_) | What::See(_) => {
                let session = request.session().expect("all others name a session");
                let slot = self.home(session.as_str());
                #[cfg(feature = "sabotage")]
                if self.options.sabotage == Some(Sabotage::AnswerWithoutRound)
                    && matches!(request.what, What::See(Query::Session(_) | Query::Events(_)))
                {
                    return self.answer_read(slot, Read::Request(ticket, Box::new(request)), now);
                }
                if !request.is_read() {
                    self.command(slot, ticket, request, now);
                } else if request.is_confirmed {
                    self.read_confirmed(slot, Read::Request(ticket, Box::new(request)), now);
                } else {
                    self.read(slot, Read::Request(ticket, Box::new(request)), now);
                }
            }
        }
    }

    fn groups_that(&self, are: impl Fn(&Group) -> bool) -> Vec<GroupId> {
        self.involved().filter(|group| are(group)).map(|group| group.id).collect()
    }

    /// The state of the groups that this node leads, for one page.
    fn rows_of_led(&self, page: GroupsPage) -> Vec<GroupRow> {
        let end = page.first.0.saturating_add(page.count);
        let asked = |id: GroupId| (page.first.0..end).contains(&id.0);
        let ids = |nodes: &[NodeId]| nodes.iter().map(|id| MemberId(id.0)).collect();
        let led = self.involved().filter(|group| asked(group.id) && group.is_serving());
        let row = |group: &Group| {
            let (members, status) = (group.node.membership(), group.node.status());
            let others = group.node.progress().filter(|peer| members.is_member(peer.id));
            GroupRow {
                group: group.id,
                leader: MemberId(self.options.cluster.own.0),
                term: status.term.0,
                last: status.last.0,
                voters: ids(&members.voters),
                outgoing: ids(&members.outgoing),
                learners: ids(&members.learners),
                matched: others.map(|peer| (MemberId(peer.id.0), peer.matched.0)).collect(),
            }
        };
        led.map(row).collect()
    }

    pub(crate) fn follow(&mut self, tail: TailId, what: Follow, now: Now) {
        self.tails.begin(tail);
        if self.is_tail_held_back(&what) && self.tails.opened(tail) {
            return self.tails.refuse(tail, Code::ArchiveReadUnavailable);
        }
        let is_confirmed = matches!(what, Follow::Confirmed(_) | Follow::ConfirmedChanges(_));
        let read = match what {
            Follow::Events(open) | Follow::Confirmed(open) => Read::Tail(tail, open),
            // It has come back to the client's node, which then takes the steps.
            Follow::Delegated(_) => {
                self.tails.opened(tail);
                return self.tails.refuse(tail, Code::EventStoreBackpressure);
            }
            Follow::Changes(watch) | Follow::ConfirmedChanges(watch) => Read::Watch(tail, watch),
        };
        let slot = self.home_of(&read);
        if is_confirmed {
            return self.read_confirmed(slot, read, now);
        }
        let group = &self.groups[slot];
        // Without a leader no write is acknowledged. Later entries are applied here too, so the
        // watch misses none. It may first report changes that are older than itself.
        if group.leaderless_too_long
            && group.is_hosted(self.options.cluster.own)
            && matches!(read, Read::Watch(_, Watch::Group(_) | Watch::Activity(_)))
        {
            return self.answer_read(slot, read, now);
        }
        self.read(slot, read, now);
    }

    /// Opens a watch of sessions that all lie in this group.
    fn open_watch(&mut self, slot: GroupSlot, tail: TailId, watch: Watch) {
        let (group, splits) = (self.groups[slot].id, &self.machine.splits);
        let is_wider = |range: HashRange| {
            range.doublings < splits.range(group).doublings || splits.has_gap(range)
        };
        if !watch.range().is_some_and(is_wider) {
            let (progress, placement) = (self.progress_of(&watch), self.options.placement);
            self.tails.open_watch(tail, watch, group, placement, progress);
        } else if self.tails.opened(tail) {
            // The node that asks has yet to learn of a doubling.
            self.tails.refuse(tail, Code::RaftUnavailable);
        }
    }

    /// The slot of the group that a request is for.
    pub(crate) fn home_of(&self, request: &Read) -> GroupSlot {
        let hash_slot = request.hash_slot(self.options.placement);
        self.slot_of(self.machine.splits.home_of_slot(hash_slot))
    }

    /// Handles a request from its beginning, since its session has moved to this group.
    pub(crate) fn ask_again(&mut self, slot: GroupSlot, request: Read, now: Now) {
        match request {
            Read::Request(ticket, request) if !request.is_read() => {
                self.command(slot, ticket, *request, now)
            }
            read => self.read(slot, read, now),
        }
    }

    /// Proposes a command if its session is known and within the client's fence. If not, a newer
    /// leader may have changed the session, so the applied state must first be proven new enough.
    fn command(&mut self, slot: GroupSlot, ticket: Ticket, request: Request, now: Now) {
        if request.session().is_some_and(|session| self.holds_command(slot, session.as_str())) {
            return self.hold(Read::Request(ticket, Box::new(request)), now);
        }
        let group = &self.groups[slot];
        if !group.is_serving() {
            if group.node.knows_all() && !self.has_disk_room() {
                return self.refuse(ticket, Code::EventStoreBackpressure);
            }
            let leader = group.leader();
            return self.turn.replies.push((ticket, Reply::NotLeader { leader }));
        }
        if let Err(unread) = self.load_requested(request.session(), Reach::of(&request)) {
            return self.park(Read::Request(ticket, Box::new(request)), Resume::Command, unread);
        }
        if let Some(refusal) = self.refusal_while_behind(&request) {
            return self.turn.replies.push((ticket, refusal.into()));
        }
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::RefuseWithoutRound)
            && !self.is_possible(&request, self.session_of(&request))
        {
            return self.refuse(ticket, Code::SessionNotFound);
        }
        if request.is_retry
            && request.created_at.is_none()
            && self.may_hit_another(slot, &request, now)
        {
            return self.refuse(ticket, UNKNOWN);
        }
        let found = request.session().and_then(|id| self.machine.sessions.find(id.as_str()));
        if let (Some(found), What::Do(command)) = (found, &request.what) {
            self.expire_before(found, command, now);
        }
        if self.holder_of_id(&request, now).is_some() {
            return self.wait_for_id(ticket, request, now);
        }
        let session = found.map(|found| self.machine.sessions.get(found));
        match request.what {
            What::Do(command)
                if self.is_possible(&request, session)
                    && is_admitted(&request, session).is_ok() =>
            {
                self.propose(slot, ticket, command, request.attempt.as_deref(), now);
            }
            what => {
                let request = Request { what, ..request };
                self.read(slot, Read::Request(ticket, Box::new(request)), now);
            }
        }
    }

    /// Whether the session that a command needs exists, in the life that the request names.
    fn is_possible(&self, request: &Request, found: Option<&Session>) -> bool {
        if let What::Do(Command::Delete(delete)) = &request.what {
            return self.to_delete(delete, request.fence.is_some()).is_some();
        }
        if let What::Do(Command::Redact(redact)) = &request.what
            && self.to_redact(&redact.session, request.fence.is_some()).is_none()
        {
            return false;
        }
        if let What::Do(Command::Import(part)) = &request.what
            && self.machine.is_complete(&part.session)
        {
            return false;
        }
        let Properties { session, needs_session, .. } = request.properties();
        if !needs_session && request.created_at.is_none() {
            return true;
        }
        // The successor of a session that has ended may be in the log already.
        session.is_none()
            || found.filter(|session| !session.has_ended()).is_some_and(|session| {
                request.admits_life(session.created_at).is_ok()
                    && !(needs_session && session.is_unfinished_copy())
            })
    }

    /// The session that a request names, once that is loaded.
    fn session_of(&self, request: &Request) -> Option<&Session> {
        let sessions = &self.machine.sessions;
        sessions.find(request.session()?.as_str()).map(|slot| sessions.get(slot))
    }

    /// Whether a session with the same id was deleted so lately that an earlier attempt may have
    /// been for that one.
    fn may_hit_another(&self, slot: GroupSlot, request: &Request, now: Now) -> bool {
        let Some(session) = request.session() else { return false };
        let newest = self.machine.deletion(self.groups[slot].id, session, None);
        let patience = Duration::from_secs(2 * ANSWER_SECONDS);
        newest.is_some_and(|(_, record)| now.wall < record.deleted_at + patience)
    }

    /// The session that a client wants to delete, unless that was created at another time. Tokens
    /// reach sessions alone; without them, contexts and conversations can be deleted as well.
    pub(crate) fn to_delete(&self, delete: &Delete, is_fenced: bool) -> Option<Slot> {
        let slot = self.machine.sessions.find(delete.session.as_str())?;
        let session = self.machine.sessions.get(slot);
        let is_it = delete.created_at.is_none_or(|at| Micros(at) == session.created_at);
        let is_reached = !is_fenced || session.kind().is_none();
        let is_own = is_reserved(delete.session.as_str()) || session.role() == Role::Keeper;
        (is_it && is_reached && !is_own).then_some(slot)
    }

    /// The session whose events a client wants to redact. Tokens reach what they can delete.
    fn to_redact(&self, id: &SessionId, is_fenced: bool) -> Option<Slot> {
        let slot = self.machine.sessions.find(id.as_str())?;
        let session = self.machine.sessions.get(slot);
        let is_reached = !is_fenced || session.kind().is_none();
        (is_reached && session.is_redactable() && !is_reserved(id.as_str())).then_some(slot)
    }

    /// The receipt of an earlier deletion, within the client's fence.
    fn receipt(
        &self,
        slot: GroupSlot,
        (session, created_at): (&SessionId, Option<Micros>),
        fence: Option<&Fence>,
        now: Now,
    ) -> Reply {
        let found = self.machine.deletion(self.groups[slot].id, session, created_at);
        let is_reached = |(_, record): &(&Key, &Record)| {
            let creator = record.creator.as_deref();
            fence.is_none_or(|fence| match creator {
                Some(creator) => fence.admits(creator).is_ok(),
                None => fence.admits(&Principal::service()).is_ok(),
            })
        };
        let is_recent = |(_, record): &(&Key, &Record)| {
            now.wall < record.erased_at.unwrap_or(now.wall).saturating_add(RECEIPT_RETENTION)
        };
        let Some((key, record)) = found.filter(is_reached).filter(is_recent) else {
            return Refusal::from(Code::SessionNotFound).into();
        };
        let waiting_for = self.holders(slot, record);
        Reply::Deletion(Box::new(Deletion { waiting_for, ..deletion(key, record) }))
    }

    /// Answers a later step of a read at once, unless the group has lost the state or the leader
    /// that it had at the previous step.
    fn read_confirmed(&mut self, slot: GroupSlot, read: Read, now: Now) {
        let group = &self.groups[slot];
        let has_state = group.is_hosted(self.options.cluster.own)
            && group.replica == Replica::Running(Contents::Applied)
            && self.machine.splits.is_whole(group.id);
        if has_state && group.hears_leader() {
            self.answer_read(slot, read, now);
        } else {
            self.read(slot, read, now);
        }
    }

    /// Has a read wait for a heartbeat round.
    fn read(&mut self, slot: GroupSlot, read: Read, now: Now) {
        if self.splitting.campaigns_in(slot) {
            return self.hold(read, now);
        }
        let own = self.options.cluster.own;
        let group = &mut self.groups[slot];
        if !group.is_hosted(own) {
            return self.redirect(read, None);
        }
        if !group.gathers() {
            self.queries.gathering.push(slot);
        }
        group.read(read);
    }

    /// Starts one heartbeat round for all reads of each group that came in this turn.
    pub(crate) fn ask_rounds(&mut self, now: Now) {
        for slot in std::mem::take(&mut self.queries.gathering) {
            let round = self.queries.next_round;
            self.queries.next_round = round.wrapping_add(1);
            self.facts.read_rounds += 1;
            self.groups[slot].ask_round(round, now.monotonic);
            self.wake(slot);
        }
    }

    /// Refuses a read that this node cannot answer, and names the leader.
    pub(crate) fn redirect(&mut self, read: Read, leader: Option<MemberId>) {
        match read {
            Read::Request(ticket, _) => {
                self.turn.replies.push((ticket, Reply::NotLeader { leader }))
            }
            Read::Tail(tail, _) | Read::Watch(tail, _) => self.tails.redirect(tail, leader),
        }
    }

    /// Whether a client reads a session that is [overdue](Shard::is_overdue).
    fn reads_overdue(&self, read: &Read, now: Now) -> bool {
        let id = match read {
            Read::Tail(_, open) => Some(&open.session),
            Read::Request(_, request) => match &request.what {
                What::See(
                    Query::Session(_)
                    | Query::Events(_)
                    | Query::EventsBefore(_)
                    | Query::Blocks(_),
                ) => request.session(),
                What::See(_) | What::Do(_) => None,
            },
            Read::Watch(..) => None,
        };
        let slot = id.and_then(|id| self.machine.sessions.find(id.as_str()));
        slot.is_some_and(|slot| self.is_overdue(slot, now))
    }

    /// Answers a read once the applied state is new enough.
    pub(crate) fn answer_read(&mut self, slot: GroupSlot, read: Read, now: Now) {
        if 0 < self.machine.splits.most() && self.home_of(&read) != slot {
            // The group has split since. The round says nothing about the writes of the other
            // half.
            return self.ask_again(self.home_of(&read), read, now);
        }
        let Some(read) = self.loaded(slot, read) else { return };
        if self.reads_overdue(&read, now) {
            return self.refuse_read(read, Code::SessionNotFound.into());
        }
        let (ticket, request) = match read {
            Read::Tail(tail, open) => return self.tails.open(tail, open, &mut self.machine),
            Read::Watch(tail, watch) => return self.open_watch(slot, tail, watch),
            Read::Request(ticket, request) => (ticket, *request),
        };
        let session = self.session_of(&request);
        if let Err(code) = is_admitted(&request, session) {
            return self.refuse(ticket, code);
        }
        let living = session.filter(|session| !session.has_ended());
        if let Some(Err(code)) = living.map(|session| request.admits_life(session.created_at)) {
            return self.refuse(ticket, code);
        }
        if !request.is_read() && self.is_possible(&request, session) {
            return self.command(slot, ticket, request, now);
        }
        let Request { fence, what, memory, .. } = request;
        let query = match what {
            What::See(query) => query,
            What::Do(Command::Delete(delete)) => {
                let created_at = delete.created_at.map(Micros);
                let about = (&delete.session, created_at);
                let reply = self.receipt(slot, about, fence.as_deref(), now);
                return self.turn.replies.push((ticket, reply));
            }
            What::Do(Command::Import(part)) if self.machine.is_complete(&part.session) => {
                return self.refuse(ticket, Code::SessionExists);
            }
            What::Do(command) => {
                let change = command.context_change();
                let code = change.map_or(Code::SessionNotFound, |change| not_found(change.kind));
                return self.refuse(ticket, code);
            }
        };
        let reply = match query {
            Query::Session(id) => Some(match self.machine.find(id.as_str(), None) {
                Some(place) => {
                    let session = self.machine.sessions.get(place);
                    let row = || Reply::Session(Box::new(session.row(id.as_str())));
                    self.within_memory(memory, session.text_bytes(), row)
                }
                None => Refusal::from(Code::SessionNotFound).into(),
            }),
            Query::Events(page) => match self.machine.find(page.session.as_str(), None) {
                Some(_) => {
                    let pages = &mut self.queries.pages;
                    pages.open(
                        (ticket, page),
                        (UntilPassed, memory),
                        &self.machine,
                        &mut self.reads,
                    )
                }
                None => Some(Refusal::from(Code::SessionNotFound).into()),
            },
            Query::EventsBefore(page) => match self.machine.find(page.session.as_str(), None) {
                Some(place) => {
                    let page = page.in_log(self.machine.sessions.get(place).last_seq);
                    let pages = &mut self.queries.pages;
                    // A reader that comes from the session's end is opening a chat.
                    pages.open(
                        (ticket, page),
                        (UntilDisplaced, memory),
                        &self.machine,
                        &mut self.reads,
                    )
                }
                None => Some(Refusal::from(Code::SessionNotFound).into()),
            },
            Query::Blocks(page) => match self.machine.find(page.session.as_str(), None) {
                Some(place) => {
                    let pages = &mut self.queries.block_pages;
                    pages.open((ticket, page), (&self.machine, place), &mut self.reads)
                }
                None => Some(Refusal::from(Code::SessionNotFound).into()),
            },
            Query::Context(query) => self.answer_context(ticket, query, memory),
            // Until this run has written to the log, a write of an earlier run may still reach the
            // disk.
            Query::AppendOutcome(_) | Query::RunAppendOutcome(..)
                if self.groups[slot].node.knows_all() =>
            {
                Some(Reply::NotLeader { leader: None })
            }
            Query::AppendOutcome(sent) => Some(self.machine.append_outcome(&sent, None)),
            Query::RunAppendOutcome(run, sent) => {
                Some(self.machine.append_outcome(&sent, Some(run)))
            }
            Query::Attempt(id, attempt) => Some(self.find_attempt(slot, &id, &attempt)),
            // It finds keepers only in memory.
            Query::Sharers(_) if self.machine.lacks_pinned() => {
                let group = &self.groups[slot];
                Some(Reply::NotLeader {
                    leader: group.leader().filter(|_| !group.node.status().role.leads()),
                })
            }
            Query::Sharers(life) => Some(self.machine.sharers(&life)),
            Query::Record(archive, id) => Some(match self.machine.record_row(&id, archive) {
                Ok(page) => Reply::Unarchived(Box::new(page)),
                Err(refusal) => refusal.into(),
            }),
            // The leader alone knows what a receipt waits for.
            Query::Deletion(..) | Query::Redactions(_) if !self.groups[slot].is_serving() => {
                Some(Reply::NotLeader { leader: self.groups[slot].leader() })
            }
            Query::Redactions(id) => Some(match self.to_redact(&id, fence.is_some()) {
                Some(place) => Reply::Redactions(Box::new(self.redaction_receipt(place))),
                None => Refusal::from(Code::SessionNotFound).into(),
            }),
            Query::Deletion(session, created_at) => {
                let ended = self.machine.ended(&session, created_at);
                let is_reached = |it: &Deletion| {
                    fence.as_ref().is_none_or(|fence| fence.admits(&it.creator).is_ok())
                };
                Some(match ended.filter(is_reached) {
                    Some(deletion) => {
                        let waiting_for = self.holders_of_ended(slot, &session);
                        Reply::Deletion(Box::new(Deletion { waiting_for, ..deletion }))
                    }
                    None => self.receipt(slot, (&session, created_at), fence.as_deref(), now),
                })
            }
            Query::List(_)
            | Query::Groups(_)
            | Query::Unarchived(_)
            | Query::Reconcile(_)
            | Query::Term(_) => {
                unreachable!("every shard answers these without a round")
            }
        };
        self.turn.replies.extend(reply.map(|reply| (ticket, reply)));
    }
}

/// Checks that a session is within the client's fence, according to the applied state. An
/// unknown session is refused for that reason.
fn is_admitted(request: &Request, found: Option<&Session>) -> Result<(), Code> {
    let Some(fence) = &request.fence else { return Ok(()) };
    match found.filter(|it| it.kind().is_none()) {
        Some(session) if !session.has_ended() => session.admits(fence),
        // A deletion alone still reaches a session that has ended.
        Some(session) if matches!(request.what, What::Do(Command::Delete(_))) => {
            session.admits(fence).map_err(|_| Code::SessionNotFound)
        }
        Some(_) | None => Ok(()),
    }
}
