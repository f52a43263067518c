//! The visits and the turns of a chat product's users. They begin at planned times, which are the
//! same for every store and do not depend on its responses.

use std::cell::{Cell, OnceCell, RefCell};
use std::time::{Duration, Instant};
use std::{fs, thread};

use futures_util::future::try_join;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::runtime::{Builder, Runtime};

use crate::client::patience::{SILENCE_MAX, while_progressing};
use crate::cpu;
use crate::options::{Form, Product};
use crate::process::Process;
use crate::report::{Figure, Unit};
use crate::scenario::model_output::Answer;
use crate::scenario::product::ledger::{Ledger, State};
use crate::scenario::product::schedule::{Arrival, Schedule, TOKEN_GAP};
use crate::scenario::product::slow_tokens::SlowTokens;
use crate::scenario::product::store::{Chat, Reader, Result, SIDEBAR_CHATS, Store, explain};
use crate::scenario::product::timeline::{Operation, Timeline};
use crate::scenario::product::timer::Timer;
use crate::scenario::product::{Outcome, SERVER_CPUS};
use crate::scenario::{LIMITED, cpu_per_request, is_limit};

const QUESTION_TOKENS: usize = 15;
/// The turns of a user's chats before the measurement. Most chats are short, and a few are long.
const FILLED_TURNS: [usize; SIDEBAR_CHATS] =
    [28, 1, 4, 2, 16, 1, 6, 3, 12, 2, 5, 1, 10, 2, 7, 3, 8, 1, 4, 2];
const FILL_WRITERS: usize = 32;
/// The messages that a page shows when it opens a chat.
const OPENED_MESSAGES: usize = 20;
const TURNS_PER_CREATION: usize = 4;
const TURNS_PER_DELETION: usize = 20;

pub(super) struct Traffic<S> {
    pub(super) store: S,
    pub(super) runtime: Runtime,
    schedule: Schedule,
    rounds: u64,
    start: Instant,
    ledger: RefCell<Ledger>,
    timeline: RefCell<Timeline>,
    slow_tokens: RefCell<SlowTokens>,
    /// The number of texts so far, which seeds the next one.
    texts: Cell<usize>,
    /// The number of results that the store has returned. A round's schedule bounds it.
    progress: Cell<u64>,
    failures: Cell<u64>,
    first_failure: OnceCell<String>,
}

/// The progress of a visit or a turn.
struct Clock {
    /// The place of its next operation on the timeline.
    planned: Duration,
    /// When its next operation became due.
    due: Instant,
}

pub(super) fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

pub(crate) fn describe(
    Product { answers, tokens, visits, users, seconds, .. }: &Product,
) -> String {
    format!(
        "{answers} live answers of {tokens} tokens and {visits} visits a second, by {users} users, \
         for {seconds} seconds"
    )
}

/// Reads an answer, and calls `arrived` with the number of each token.
///
/// # Errors
/// Unless the reader gets exactly these payloads, and then the answer's end.
pub(crate) async fn read_answer(
    mut reader: impl Reader,
    payloads: &[String],
    arrived: impl Fn(u32),
) -> Result<()> {
    for (number, expected) in (0..).zip(payloads.iter().map(Some).chain([None])) {
        let token = reader.token().await?;
        if token.as_ref() != expected {
            let [got, due] = [token.as_ref(), expected].map(|it| it.map_or("the end", |it| it));
            return Err(format!("after {number} tokens, the reader got {got}, not {due}").into());
        } else if token.is_some() {
            arrived(number);
        }
    }
    Ok(())
}

impl<S: Store> Traffic<S> {
    /// Gives each user a sidebar of chats.
    pub(super) fn filled(runtime: Runtime, store: S, options: &Product) -> Result<Self> {
        let users = options.users.get() as usize;
        let schedule = Schedule::new(options)?;
        let traffic = Traffic {
            store,
            runtime,
            schedule,
            rounds: 0,
            start: Instant::now(),
            ledger: RefCell::new(Ledger::new(users)),
            timeline: RefCell::new(Timeline::new(schedule.measured())),
            slow_tokens: RefCell::default(),
            texts: Cell::new(0),
            progress: Cell::new(0),
            failures: Cell::new(0),
            first_failure: OnceCell::new(),
        };
        let chats = stream::iter(0..users * SIDEBAR_CHATS).map(Ok);
        let fill = |chat| traffic.patiently(traffic.fill_chat(chat % users, options.tokens));
        let filled = traffic.runtime.block_on(chats.try_for_each_concurrent(FILL_WRITERS, fill));
        filled.map_err(|failure| format!("the fill has failed: {}", explain(&failure)))?;
        Ok(traffic)
    }

    /// Applies one round of the traffic, and measures the CPU time of these servers.
    pub(super) fn measure(&mut self, servers: &[(String, &Process)]) -> Result<Outcome> {
        self.rounds += 1;
        self.start = Instant::now();
        let (start, measured) = (self.start, self.schedule.measured());
        let cpu_at = |time: Duration| -> Result<Vec<Duration>> {
            thread::sleep(time.saturating_sub(start.elapsed()));
            let own = cpu::of_process(&fs::read_to_string("/proc/self/stat")?, 2);
            let own = own.ok_or_else(|| "the kernel reports no CPU time".into());
            servers.iter().map(|it| Ok(it.1.cpu_with_children()?)).chain([own]).collect()
        };
        let turns = self.arrivals(self.schedule.turns(self.rounds), |turn, clock| {
            self.patiently(self.turn(turn, clock))
        });
        let visits = self.arrivals(self.schedule.visits(self.rounds), |visit, clock| {
            self.patiently(self.visit(visit.chat, clock))
        });
        let [before, after] = thread::scope(|scope| {
            let meter = scope.spawn(|| [measured.start, measured.end].map(cpu_at));
            let done = self.runtime.block_on(try_join(turns, visits));
            done.map(|_| meter.join().expect("the meter does not panic"))
        })?;
        let used = after?.into_iter().zip(before?).map(|(to, from)| to.saturating_sub(from));
        let mut used: Vec<Duration> = used.collect();
        let own = used.pop().expect("it was added last");

        let timeline = self.timeline.replace(Timeline::new(measured));
        let failures = self.failures.take();
        let share = |time: Duration| time.div_duration_f64(timeline.length());
        let cpus = |name: &str, time| Figure::new(name, Unit::Count, share(time));
        let [lags, delays] = [Operation::Lag, Operation::Token].map(|it| timeline.total(it));
        let is_limited = is_limit(share(own), lags.percentile("p99"), delays.percentile("p99"));
        let mut costs = vec![cpus(SERVER_CPUS, used.iter().sum())];
        let parts = servers.iter().zip(&used).filter(|_| 1 < servers.len());
        costs.extend(parts.map(|((name, _), time)| cpus(&format!("{name} cpus"), *time)));
        costs.extend([
            cpu_per_request("server cpu/token", used.iter().sum(), delays.count()),
            cpus("generator cpus", own),
            Figure::count(LIMITED, is_limited.into()),
            Figure::count("failures", failures),
        ]);
        let fault = self.first_failure.take();
        let fault = fault.map(|it| format!("{failures} visits or turns failed, the first at {it}"));
        Ok(Outcome { timeline, slow_tokens: self.slow_tokens.take(), costs, fault })
    }

    /// Begins `work` at each planned time.
    async fn arrivals<F: Future<Output = Result<()>>>(
        &self,
        plan: impl Iterator<Item = Arrival>,
        work: impl Fn(Arrival, Clock) -> F,
    ) -> Result<()> {
        let (timer, work) = (&Timer::new()?, &work);
        stream::iter(plan)
            .then(|it| async move { timer.sleep_until(self.start + it.planned).await.map(|()| it) })
            .try_for_each_concurrent(None, |arrival| async move {
                let clock = Clock { planned: arrival.planned, due: self.start + arrival.planned };
                if let Err(failure) = work(arrival, clock).await {
                    self.failures.set(self.failures.get() + 1);
                    let text = || format!("{:.1?}: {}", self.start.elapsed(), explain(&failure));
                    self.first_failure.get_or_init(text);
                }
                Ok(())
            })
            .await
    }

    async fn visit(&self, chat: Chat, mut clock: Clock) -> Result<()> {
        let requested = Instant::now();
        let ids = self.timed(Operation::Sidebar, &mut clock, self.store.sidebar(chat.user)).await?;
        self.ledger.borrow().check_sidebar(chat.user, requested, &ids)?;
        self.timed(Operation::Open, &mut clock, self.read(chat, Some(OPENED_MESSAGES))).await
    }

    async fn turn(&self, turn: Arrival, mut clock: Clock) -> Result<()> {
        let Arrival { number, mut chat, tokens, .. } = turn;
        let (store, began, clock) = (&self.store, clock.due, &mut clock);
        if number.is_multiple_of(TURNS_PER_CREATION) || !self.ledger.borrow().takes_turn(chat) {
            chat = self.ledger.borrow_mut().add(chat.user);
            self.timed(Operation::Create, clock, store.create(chat)).await?;
        }
        self.ledger.borrow_mut().set(chat, State::Busy);
        let question = self.timed(Operation::Question, clock, self.ask(chat)).await?;
        self.timed(Operation::History, clock, self.read(chat, None)).await?;
        let run = self.timed(Operation::RunStart, clock, store.begin(chat, question)).await?;
        let follow = store.follow(chat, question, tokens);
        let reader = self.timed(Operation::Follow, clock, follow).await?;

        let answer = self.compose(chat, tokens as usize);
        clock.due = Instant::now();
        let Clock { planned, due } = *clock;
        let read = read_answer(reader, &answer.payloads, |token| {
            self.record(Operation::Token, planned + TOKEN_GAP * token, due + TOKEN_GAP * token);
            if token == 0 {
                self.record(Operation::FirstToken, planned, began);
            }
        });
        let answered = try_join(self.write_answer(run, &answer, clock), read).await;
        answered.map_err(|failure| format!("the answer in {chat}: {}", explain(&failure)))?;
        clock.due = Instant::now();
        self.ledger.borrow_mut().acknowledge(chat, clock.due);
        if !number.is_multiple_of(TURNS_PER_DELETION) {
            self.ledger.borrow_mut().set(chat, State::Idle { began, ended: clock.due });
            return Ok(());
        }
        self.timed(Operation::Delete, clock, store.delete(chat)).await?;
        self.ledger.borrow_mut().set(chat, State::Deleted(clock.due));
        self.read(chat, None).await
    }

    async fn write_answer(
        &self,
        mut run: S::Run,
        answer: &Answer,
        clock: &mut Clock,
    ) -> Result<()> {
        let timer = Timer::new()?;
        for payload in &answer.payloads {
            self.store.write(&mut run, payload).await?;
            clock.planned += TOKEN_GAP;
            clock.due += TOKEN_GAP;
            // The time that the store has held the writer up is no lag of the generator.
            let ready = clock.due.max(Instant::now());
            timer.sleep_until(clock.due).await?;
            self.record(Operation::Lag, clock.planned, ready);
        }
        self.timed(Operation::RunEnd, clock, self.store.end(run, &answer.text)).await
    }

    async fn fill_chat(&self, user: usize, tokens: u32) -> Result<()> {
        let (began, chat) = (Instant::now(), self.ledger.borrow_mut().add(user));
        self.store.create(chat).await?;
        for _ in 0..FILLED_TURNS[chat.number] {
            let question = self.ask(chat).await?;
            let answer = self.compose(chat, tokens as usize);
            self.store.import(chat, question, &answer).await?;
            self.progress.update(|count| count + 1);
            self.ledger.borrow_mut().acknowledge(chat, Instant::now());
        }
        self.ledger.borrow_mut().set(chat, State::Idle { began, ended: Instant::now() });
        Ok(())
    }

    async fn ask(&self, chat: Chat) -> Result<u64> {
        let position = self.store.ask(chat, &self.compose(chat, QUESTION_TOKENS).text).await?;
        self.ledger.borrow_mut().acknowledge(chat, Instant::now());
        Ok(position)
    }

    async fn read(&self, chat: Chat, last: Option<usize>) -> Result<()> {
        let requested = Instant::now();
        let page = self.store.messages(chat, last).await?;
        Ok(self.ledger.borrow().check_messages(chat, last, requested, &page)?)
    }

    /// Generates a chat's next message.
    fn compose(&self, chat: Chat, tokens: usize) -> Answer {
        let message = Answer::new(Form::AiSdk, self.texts.replace(self.texts.get() + 1), tokens);
        self.ledger.borrow_mut().send(chat, &message.text);
        message
    }

    async fn timed<T>(
        &self,
        operation: Operation,
        clock: &mut Clock,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let result = work.await;
        self.record(operation, clock.planned, clock.due);
        clock.due = Instant::now();
        result.map_err(|failure| format!("{}: {}", operation.name(), explain(&failure)).into())
    }

    fn record(&self, operation: Operation, planned: Duration, due: Instant) {
        if !matches!(operation, Operation::Lag) {
            self.progress.update(|count| count + 1);
        }

        let latency = due.elapsed();
        self.timeline.borrow_mut().record(operation, planned, latency);
        if matches!(operation, Operation::Token) && self.schedule.measured().contains(&planned) {
            self.slow_tokens.borrow_mut().record(latency);
        }
    }

    async fn patiently(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let result = while_progressing(&self.progress, SILENCE_MAX, work).await;
        result.ok_or_else(|| format!("the store has returned nothing for {SILENCE_MAX:?}"))?
    }
}
