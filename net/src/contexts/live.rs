//! Follows one context or conversation: through a watch on its shard, and by reading the log for
//! what the watch missed. So a client receives every message once and in order, even when nodes
//! fail.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bstr::ByteSlice;
use http::link::Hold;
use http::{Link, Problem};
use model::api::{Event, EventsPage, TailMessage};
use model::call;
use model::context::{Kind, Notice, Progress};
use model::error::{Code, Refusal};
use model::ids::{Seq, SessionId};
use node::{Confirmation, Gateway, Tail};
use runtime::rt;
use sessions::Caller;
use sessions::client::Reader;

/// Messages read from the log at once.
const PAGE_MESSAGES: u32 = 100;
/// The pause before the next watch after one has ended.
const PAUSE: Duration = Duration::from_millis(100);

type Opening = Pin<Box<dyn Future<Output = Result<Tail, Refusal>>>>;
type Reading = Pin<Box<dyn Future<Output = Result<Vec<Event>, Refusal>>>>;

/// One client's subscription to one context or conversation.
pub(crate) struct Live {
    gateway: Gateway,
    caller: Rc<Caller>,
    kind: Kind,
    id: SessionId,
    /// The version that the client has; `None` if it wants only new messages.
    version: Option<u64>,
    /// The state that the client knows; `None` before the first watch has begun.
    reported: Option<Progress>,
    /// Notices to be returned next.
    notices: VecDeque<Notice>,
    /// Those of them that were read from the log.
    hold: Hold,
    /// Notices to be returned after the messages that are being read.
    pending: VecDeque<Notice>,
    /// A read of missed messages, up to a seq.
    reading: Option<(Reading, Seq)>,
    watch: Result<Tail, Opening>,
    /// Messages that came with the first watch, until that begins.
    first_missed: Vec<Event>,
}

impl Live {
    /// Subscribes to the confirmation's context or conversation, which need not exist yet.
    ///
    /// # Errors
    /// `Forbidden` for callers with a token: contexts and conversations belong to no tenant.
    pub(crate) fn new(
        gateway: &Gateway,
        link: &Rc<Link>,
        caller: &Rc<Caller>,
        kind: Kind,
        confirmation: Confirmation,
        version: Option<u64>,
    ) -> Result<Live, Code> {
        caller.may_use_contexts()?;
        let id = confirmation.session().clone();
        Ok(Live {
            watch: Err(open(gateway, kind, confirmation, Duration::ZERO)),
            gateway: gateway.clone(),
            caller: Rc::clone(caller),
            kind,
            id,
            version,
            reported: None,
            notices: VecDeque::new(),
            hold: Hold::new(link),
            pending: VecDeque::new(),
            reading: None,
            first_missed: Vec::new(),
        })
    }

    /// The same with a watch that is open already, and the result of [`first_missed`].
    pub(super) fn with_watch(self, watch: Option<Tail>, first_missed: Vec<Event>) -> Live {
        let Some(watch) = watch else { return self };
        watch.charge_to(Hold::new(self.hold.link()));
        Live { watch: Ok(watch), first_missed, ..self }
    }

    /// The next notice. The first one reports the current state.
    ///
    /// # Errors
    /// Why the subscription cannot go on.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Notice, Refusal>> {
        loop {
            if let Some(notice) = self.notices.pop_front() {
                return Poll::Ready(Ok(notice));
            }
            self.hold.release_all();
            if let Some((reading, until)) = &mut self.reading {
                let (events, until) = (ready!(reading.as_mut().poll(cx)), *until);
                self.reading = None;
                self.read(events?, until);
                continue;
            }
            if let Some(notice) = self.pending.pop_front() {
                return Poll::Ready(Ok(notice));
            }
            match &mut self.watch {
                Err(opening) => {
                    let watch = ready!(opening.as_mut().poll(cx))?;
                    watch.charge_to(Hold::new(self.hold.link()));
                    self.watch = Ok(watch);
                }
                Ok(tail) => {
                    let message = ready!(pin!(tail.next()).poll(cx));
                    tail.written(message.as_ref().map_or(0, TailMessage::window_bytes));
                    if let Some(TailMessage::Notice(notice)) = message {
                        self.heard(*notice);
                    } else {
                        self.first_missed.clear();
                        let confirmation = Confirmation::new(self.id.clone());
                        self.watch = Err(open(&self.gateway, self.kind, confirmation, PAUSE));
                    }
                }
            }
        }
    }

    fn heard(&mut self, notice: Notice) {
        match notice {
            Notice::Began(progress) => self.began(progress),
            Notice::Added(seq, _) => {
                let reported = self.reported.get_or_insert_default();
                // Each message increases the version by one.
                reported.version += seq.0.saturating_sub(reported.last_seq.0);
                if seq == reported.last_seq.next() {
                    reported.last_seq = seq;
                    self.notices.push_back(notice);
                } else if reported.last_seq < seq {
                    self.read_up_to(seq);
                }
            }
            Notice::Compacted(progress) | Notice::Tombstoned(progress) => {
                self.reported = Some(progress);
                self.notices.push_back(notice);
            }
        }
    }

    /// A watch has begun: reads what happened between the last notice for the client and the
    /// beginning of the watch.
    fn began(&mut self, now: Progress) {
        let reported = self.reported.unwrap_or_else(|| {
            self.notices.push_back(Notice::Began(now));
            self.version.map_or(now, |version| at_version(version, now))
        });
        self.reported = Some(Progress { last_seq: reported.last_seq, ..now });
        let mut missed = std::mem::take(&mut self.first_missed);
        // A compaction before their read may have moved the beginning.
        if missed.first().is_some_and(|first| first.seq != reported.last_seq.next()) {
            missed.clear();
        }
        missed.retain(|event| event.seq <= now.last_seq);
        self.read(missed, now.last_seq);
        if compactions(reported) < compactions(now) {
            self.pending.push_back(Notice::Compacted(now));
        }
        if now.tombstoned && !reported.tombstoned {
            self.pending.push_back(Notice::Tombstoned(now));
        }
    }

    /// Reads the messages after the last one that the client received.
    fn read_up_to(&mut self, until: Seq) {
        let cursor = self.reported.unwrap_or_default().last_seq;
        let (gateway, caller) = (self.gateway.clone(), Rc::clone(&self.caller));
        let page = EventsPage { session: self.id.clone(), cursor, limit: PAGE_MESSAGES };
        let ask = call::messages(self.kind, page);
        let watch = self.watch.as_ref().ok().expect("the watch has reported these messages");
        let confirmation = Confirmation::after(self.id.clone(), watch);
        let link = Rc::clone(self.hold.link());
        let reading = async move {
            let mut reader =
                Reader::without_deadline(&gateway, &caller, confirmation.session().clone())
                    .charged_to(&link);
            reader.confirmation = confirmation;
            let reply = reader.send(ask.into()).await;
            let call::Events { events, .. } = reply.into_result()?;
            if events.is_empty() { Err(Refusal::from(Code::RaftUnavailable)) } else { Ok(events) }
        };
        self.reading = Some((Box::pin(reading), until));
    }

    fn read(&mut self, events: Vec<Event>, until: Seq) {
        let reported = self.reported.as_mut().expect("it is known what was missed");
        for event in events {
            reported.last_seq = event.seq;
            self.hold.add(event.json.len() as u64);
            let json = event.json.to_str_lossy().into();
            self.notices.push_back(Notice::Added(event.seq, json));
        }
        if reported.last_seq < until {
            self.read_up_to(until);
        }
    }
}

/// The first messages of a context that a client with this version may lack.
pub(super) async fn first_missed(reader: &Reader<'_>, version: u64) -> Result<Vec<Event>, Problem> {
    let session = reader.session().clone();
    let record = reader.ask(call::context_record(Kind::Context, session.clone())).await?;
    let now =
        Progress { last_seq: record.last_seq, version: record.version, ..Progress::default() };
    let page =
        EventsPage { session, cursor: at_version(version, now).last_seq, limit: PAGE_MESSAGES };
    Ok(reader.ask(call::messages(Kind::Context, page)).await?.events)
}

/// The number of compactions that clients have requested: each increases the version, but takes no
/// seq.
fn compactions(progress: Progress) -> u64 {
    progress.version.saturating_sub(progress.last_seq.0)
}

/// The least that a client with this version knows.
fn at_version(version: u64, now: Progress) -> Progress {
    if now.version <= version {
        return Progress { tombstoned: false, ..now };
    }
    let last_seq = Seq(version.saturating_sub(compactions(now)).min(now.last_seq.0));
    Progress { last_seq, version: last_seq.0, tombstoned: false, ..now }
}

fn open(gateway: &Gateway, kind: Kind, confirmation: Confirmation, pause: Duration) -> Opening {
    let gateway = gateway.clone();
    Box::pin(async move {
        if !pause.is_zero() {
            rt::sleep(pause).await;
        }
        gateway.watch_step(kind, &confirmation).await
    })
}
