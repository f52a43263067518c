//! Runs every scenario briefly, to check that it works. The figures are meaningless.

use std::num::{NonZeroU32, NonZeroUsize};

use crate::options::{
    Answers, Api, Append, Archive, Bulk, Chats, Common, Disk, Footprint, Form, Log, Product, Tail,
    Topics, Way, Where, Writes,
};
use crate::report::Report;
use crate::scenario::{
    answers, append, archive, chats, disk, footprint, log, product, tail, topics,
};

/// The length of a round in seconds.
const SECONDS: f64 = 0.2;
/// The warm-up before a round in seconds.
const WARMUP: f64 = 0.05;
/// The size of a payload in bytes.
const BYTES: usize = 256;
/// The number of events of a replay, and of a long chat.
const EVENTS: u32 = 2_000;

/// Runs all scenarios; returns whether all figures would be valid if the rounds were longer. Needs
/// the server's binary.
///
/// # Errors
/// If a scenario fails.
pub(crate) fn all(common: &Common, show: &mut dyn FnMut(&Report, &Common)) -> Result<bool, String> {
    let common = Common { runs: number(1), hog: None, smoke: true, ..common.clone() };
    let mut sound = true;
    let mut run = |result: Result<Report, String>| -> Result<(), String> {
        let report = result?;
        show(&report, &common);
        sound &= report.sound();
        Ok(())
    };
    run(product::run(&product_options(), &common, "".as_ref()))?;
    run(answers::run(&answers_options(), &common))?;
    run(device(&Common { hog: Some(1), ..common.clone() }))?;
    run(logs(&common))?;
    run(appends(&common, None, None))?;
    run(appends(&common, None, Some(number(500))))?;
    run(append::bulk::run(&bulk_options(), &common))?;
    run(tails(&common, None))?;
    run(idle_topics(&common))?;
    run(some_chats(&common))?;
    run(footprint::run(&footprint_options(), &common))?;
    run(archives(&common))?;
    Ok(sound)
}

fn number(value: u32) -> NonZeroU32 {
    NonZeroU32::new(value).expect("it is not zero")
}

/// The server at `url`, or a new one.
fn place(url: Option<String>) -> Where {
    Where { url, token: None }
}

pub(crate) fn product_options() -> Product {
    let (answers, users) = (number(2), number(2));
    Product { answers, users, visits: 10, tokens: 10, seconds: 1.0, ..Product::default() }
}

pub(crate) fn answers_options() -> Answers {
    Answers {
        answers: vec![number(6)],
        rate: number(50),
        seconds: 2.0 * SECONDS,
        warmup: WARMUP,
        way: vec![Way::Pipe, Way::Run, Way::Production, Way::DurableStreams],
        sources: ".".into(),
        nodes: 1,
        kill_leader: false,
        silence_leader: false,
        beside: Vec::new(),
        nats_streams: NonZeroUsize::MIN,
        versus: None,
        plot: None,
    }
}

pub(crate) fn device(common: &Common) -> Result<Report, String> {
    disk::run(&Disk { seconds: SECONDS / 4.0 }, common)
}

pub(crate) fn logs(common: &Common) -> Result<Report, String> {
    let writers = vec![number(1), number(16)];
    log::run(&Log { writers, seconds: SECONDS / 4.0, bytes: BYTES }, common)
}

/// `archive`, without the replay, which would wait until everything is archived.
pub(crate) fn archives(common: &Common) -> Result<Report, String> {
    let (memory, disk) = ("4MB".to_owned(), "1MB".to_owned());
    let append = append_options(None, None);
    archive::run(&Archive { append, memory, disk, delay: 0, replay: 0 }, common)
}

/// `append`, in an open loop if there is a rate.
pub(crate) fn appends(
    common: &Common,
    url: Option<String>,
    rate: Option<NonZeroU32>,
) -> Result<Report, String> {
    append::run(&append_options(url, rate), common)
}

pub(crate) fn append_options(url: Option<String>, rate: Option<NonZeroU32>) -> Append {
    Append {
        place: place(url),
        versus: None,
        to: vec![Api::Sessions],
        lists: None,
        among: 0,
        clients: number(8),
        sessions: Some(number(16)),
        rate,
        closed: rate.is_none(),
        seconds: SECONDS,
        warmup: WARMUP,
        bytes: BYTES,
        batch: 1,
        threads: number(2),
        against_disk: rate.is_none(),
        beside: Vec::new(),
        producer: Vec::new(),
        production: None,
    }
}

pub(crate) fn bulk_options() -> Bulk {
    Bulk { bytes: vec![BYTES], clients: 2, seconds: SECONDS, warmup: 0.0, ..Bulk::default() }
}

pub(crate) fn tails(common: &Common, url: Option<String>) -> Result<Report, String> {
    let options = Tail {
        place: place(url),
        tails: number(3),
        rate: number(200),
        seconds: SECONDS,
        warmup: WARMUP,
        bytes: BYTES,
        replay: EVENTS,
    };
    tail::run(&options, common)
}

pub(crate) fn idle_topics(common: &Common) -> Result<Report, String> {
    topics::run(&Topics { topics: number(20), sockets: number(2) }, common)
}

pub(crate) fn some_chats(common: &Common) -> Result<Report, String> {
    let options = Chats {
        place: place(None),
        sessions: number(500),
        events: number(EVENTS),
        requests: number(50),
    };
    chats::run(&options, common)
}

pub(crate) fn footprint_options() -> Footprint {
    let (form, writes) = (vec![Form::Openai], vec![Writes::Piped]);
    Footprint { answers: 1, form, writes, beside: Vec::new(), turns: 1, versus: None }
}
