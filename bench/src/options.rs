//! The command line.

#[path = "../../tools/cli/src/base/arguments/refusal.rs"]
mod refusal;

use std::ffi::OsString;
use std::fmt;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum, value_parser};
use model::limits::BATCH_EVENTS_MAX;

const SECONDS_MAX: f64 = 1e6;

/// Benchmark a Starcite server, its log and its disk.
#[derive(Debug, Parser)]
#[command(name = "starcite-bench", version)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) scenario: Option<Scenario>,
}

impl Options {
    /// Parses a command line. Exits after printing the help or the version that it requests.
    ///
    /// # Errors
    /// One line that names the bad option and its permitted values.
    pub(crate) fn read(words: &[OsString]) -> Result<Options, String> {
        let mut program = refusal::with_negative_numbers(Options::command());
        let matches = program.try_get_matches_from_mut(words);
        matches.and_then(|it| Options::from_arg_matches(&it)).map_err(|error| {
            if !error.use_stderr() {
                error.exit();
            }
            refusal::line(&error, program, words.iter().cloned())
        })
    }
}

pub(crate) fn seconds(text: &str) -> Result<f64, String> {
    seconds_from(0.0, text)
}

fn seconds_from(least: f64, text: &str) -> Result<f64, String> {
    let with_unit = || humantime::parse_duration(text).ok().map(|it| it.as_secs_f64());
    let seconds =
        text.parse().ok().or_else(with_unit).filter(|it| (least..=SECONDS_MAX).contains(it));
    seconds.ok_or_else(|| {
        format!("it must be a number of seconds from {least} to {SECONDS_MAX}, such as 90 or 2m")
    })
}

/// The options of every scenario.
#[derive(Debug, Clone, Args)]
pub(crate) struct Common {
    /// Run every scenario briefly, to check that it works; the figures are meaningless.
    #[arg(long, global = true)]
    pub(crate) smoke: bool,
    /// The number of rounds; minimum, median and maximum of each figure are shown.
    #[arg(long, global = true, default_value = "5")]
    pub(crate) runs: NonZeroU32,
    /// Repeat each round with this many CPU-bound threads; one for each CPU if no number is given.
    #[arg(long, global = true, num_args = 0..=1, default_missing_value = "0", value_name = "N")]
    pub(crate) hog: Option<usize>,
    /// Print JSON, and the table on standard error.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// A directory on the device to measure; temporary files are created there.
    #[arg(long, global = true, default_value = ".", value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The server's binary; by default the one in this program's directory.
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) server: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Scenario {
    /// Measure this machine or a running cluster in about 15 minutes, and write an HTML page.
    Report(Survey),
    /// Measure everything that a chat product does, at once: sidebars, histories, questions, live
    /// answers and deletions.
    Product(Product),
    /// Measure many live answers, each written token by token and followed by one reader.
    Answers(Answers),
    /// Measure the latency and the rate of acknowledged appends.
    Append(Append),
    /// Measure batches of events and their replay, in MB/s beside the device's limit.
    Bulk(Bulk),
    /// Measure appends on three nodes in a closed loop, also beside NATS JetStream.
    ClusterAppends(ClusterAppends),
    /// Measure the CPU time that an append costs each client library.
    Libraries(Libraries),
    /// Measure the CPU time of warm pages and sidebars, beside the installed PostgreSQL.
    ChatReads(ChatReads),
    /// Measure the latency from an append to its delivery on a tail, and the speed of a replay.
    Tail(Tail),
    /// Measure the memory for each idle topic of a client's sockets.
    Topics(Topics),
    /// Measure a quiet tenant, alone and beside each kind of careless caller.
    Callers(Callers),
    /// Measure lists of a user's chats, the end of a long chat, its forks, and deletions.
    Chats(Chats),
    /// Measure the bytes that a token takes, and the reads of a chat with long answers.
    Footprint(Footprint),
    /// Measure the device: one block written and synced at a time.
    Disk(Disk),
    /// Measure the write-ahead log without a network, beside the device.
    Log(Log),
    /// Count the CPU time, messages and syncs of each operation, on clusters of several sizes.
    Costs(crate::scenario::costs::options::Costs),
    /// Measure what idle chats cost a node in memory, in writes, at its start and in lists.
    IdleChats(IdleChats),
    /// Measure how an archive affects appends, and how fast a session is read from it. Uses the
    /// archive configured in the environment, as a server does, else a directory.
    Archive(Archive),
    /// Measure the requests and bytes that chats cost in a bucket, and the speed of their restore.
    ArchiveCost(ArchiveCost),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Survey {
    /// A new or empty directory for the results; by default `starcite-report-` and the time.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Measure a running cluster through this node, as https://host:port or http://host:port. Its
    /// feeds and its archive receive the report's sessions.
    #[arg(long, value_name = "URL", requires = "max_rate")]
    pub(crate) url: Option<String>,
    /// A bearer token for the cluster; by default the one in `STARCITE_TOKEN`.
    #[arg(long, requires = "url")]
    pub(crate) token: Option<String>,
    /// The highest load, in events a second. A running cluster requires it.
    #[arg(long, value_name = "EVENTS_A_SECOND", value_parser = value_parser!(u32).range(50..=10_000_000))]
    pub(crate) max_rate: Option<u32>,
    /// The loads of appends, in appends a second.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "1000,5000,10000,20000,40000,80000,160000,320000"
    )]
    pub(crate) rates: Vec<NonZeroU32>,
    /// The loads of live answers, each with 50 tokens a second.
    #[arg(long, value_delimiter = ',', default_value = "100,300,600,1000,2000,4000,8000")]
    pub(crate) answers: Vec<NonZeroU32>,
    /// The most connections for appends, each with its own session and one request in flight.
    #[arg(long, default_value = "256")]
    pub(crate) clients: NonZeroU32,
    /// The measured time of each round, in seconds.
    #[arg(long, default_value_t = 2.0, value_parser = |text: &str| seconds_from(0.1, text))]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 0.5, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// After three runs, omit the runs that would end later than this many minutes.
    #[arg(long, default_value_t = 15)]
    pub(crate) minutes: u32,
    /// The measured time of each side of the chat product; 0 to omit that section.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", conflicts_with = "url")]
    pub(crate) product_seconds: u16,
}

#[derive(Debug, Clone, Parser)]
pub(crate) struct Product {
    /// The number of simultaneous answers, each with 50 tokens a second and one reader.
    #[arg(long, default_value = "100")]
    pub(crate) answers: NonZeroU32,
    /// The tokens of an answer.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u32).range(1..=2_000))]
    pub(crate) tokens: u32,
    /// Visits a second. Each loads a sidebar and opens a chat.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..=100_000))]
    pub(crate) visits: u32,
    /// The number of users. Each begins with 20 chats of 1 to 28 questions and answers.
    #[arg(long, default_value = "500")]
    pub(crate) users: NonZeroU32,
    /// The measured time of each round, in seconds.
    #[arg(long, default_value_t = 120.0, value_parser = |text: &str| seconds_from(0.1, text))]
    pub(crate) seconds: f64,
    /// The number of nodes. In a cluster, an answer's writer and reader use different nodes.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    pub(crate) nodes: u8,
    /// Each node's memory for events, as `STARCITE_EVENT_STORE_MAX_SIZE`. The default is small, so
    /// that a round includes flushes and reads from the disk.
    #[arg(long, default_value = "16MB", value_name = "SIZE")]
    pub(crate) memory: String,
    /// Apply the same load to the installed PostgreSQL and Valkey, in turns with the server.
    #[arg(long)]
    pub(crate) peer: bool,
    /// What each side includes; by default `complete`, and both with `--peer`.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) setup: Vec<Setup>,
    /// Another binary of Starcite, 0.5.0 or later, measured in turns with the first one.
    #[arg(long, value_name = "PATH")]
    pub(crate) versus: Option<PathBuf>,
    /// Write a plot of each operation's latency over time to this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(crate) plot: Option<PathBuf>,
    /// Write a bar chart of the median CPU time, p50 and p99 to this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(crate) chart: Option<PathBuf>,
    /// Write the times of each round's slowest tokens to this file, to compare with a profile.
    #[arg(long, value_name = "FILE")]
    pub(crate) slow_tokens: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Setup {
    /// TLS, access tokens and gzip. Starcite has an archive. The peer has an application server,
    /// which needs `node` and `npm`.
    Complete,
    /// None of these.
    Bare,
}

impl Default for Product {
    fn default() -> Product {
        Product::parse_from(["product"])
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Answers {
    /// The loads to measure, as numbers of simultaneous answers.
    #[arg(long, value_delimiter = ',', default_value = "100,300,600,800,1000,2000")]
    pub(crate) answers: Vec<NonZeroU32>,
    /// Tokens a second of each answer, at fixed times (open loop).
    #[arg(long, default_value = "50")]
    pub(crate) rate: NonZeroU32,
    /// The measured time of each load, in seconds.
    #[arg(long, default_value_t = 5.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 2.0, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// How tokens are written to Starcite; several ways are measured in turns.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "pipe")]
    pub(crate) way: Vec<Way>,
    /// Starcite's repository, whose clients the ways `typescript` and `python` run.
    #[arg(long, default_value = ".")]
    pub(crate) sources: PathBuf,
    /// The number of nodes. In a cluster, an answer's writer and reader use different nodes.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    pub(crate) nodes: u8,
    /// Kill the node that leads the most groups, after a third of the measured time. Needs three
    /// nodes.
    #[arg(long, conflicts_with = "beside")]
    pub(crate) kill_leader: bool,
    /// Suspend that node instead, so that its connections stay open and silent, as after a power
    /// loss.
    #[arg(long, conflicts_with_all = ["beside", "kill_leader"])]
    pub(crate) silence_leader: bool,
    /// Apply the same load to other installed programs, in turns with the server.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PEER")]
    pub(crate) beside: Vec<Broker>,
    /// The number of JetStream streams that the answers are divided over.
    #[arg(long, default_value = "16", value_name = "N")]
    pub(crate) nats_streams: NonZeroUsize,
    /// Another binary of Starcite, measured in turns with the first one.
    #[arg(long, value_name = "PATH")]
    pub(crate) versus: Option<PathBuf>,
    /// Write a plot of delay against load to this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(crate) plot: Option<PathBuf>,
}

/// How the tokens of an answer are written and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Way {
    /// One streamed append, and a tail as server-sent events.
    Pipe,
    /// One streamed append into a run, and the run's stream.
    Run,
    /// The same over TLS and HTTP/2, with JWTs. A hundred writers share a connection, and each
    /// reader has its own connection and JWT.
    Production,
    /// Requests of a Durable Streams producer, one at a time, and a read with `live=sse`.
    DurableStreams,
    /// `run.pipe` of the TypeScript client in one `node` process, and the run's stream.
    Typescript,
    /// `run.pipe` of the asynchronous Python client in one `python3` process, and the run's
    /// stream.
    Python,
}

/// A program that delivers live answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Broker {
    /// Streams of one `redis-server`, with `appendfsync always`: `XADD` and `XREAD BLOCK`.
    Redis,
    /// The same with `valkey-server`.
    Valkey,
    /// JetStream of `nats-server` 2.11 or later, with `sync_interval: always` and a replica on
    /// each node.
    Nats,
}

/// Selects the server.
#[derive(Debug, Clone, Args)]
pub(crate) struct Where {
    /// A running server, as https://host:port, http://host:port or host:port; by default one is
    /// started.
    #[arg(long, value_name = "URL")]
    pub(crate) url: Option<String>,
    /// A bearer token for the server; by default the one in `STARCITE_TOKEN`.
    #[arg(long, requires = "url")]
    pub(crate) token: Option<String>,
}

/// The API to append with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Api {
    /// Events to sessions.
    Sessions,
    /// Messages to contexts, with token counts from the client.
    Contexts,
    /// Messages to contexts, with tokens counted by the server.
    ContextsCounted,
    /// Messages to conversations.
    Conversations,
    /// Messages to streams, with the Durable Streams protocol.
    Streams,
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Api::Sessions => "sessions",
            Api::Contexts => "contexts",
            Api::ContextsCounted => "contexts, tokens counted",
            Api::Conversations => "conversations",
            Api::Streams => "streams",
        })
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Append {
    #[command(flatten)]
    pub(crate) place: Where,
    /// Another binary of Starcite, measured in turns with the first one. With `--url`, another
    /// running server that accepts the same token.
    #[arg(long, value_name = "PATH|URL")]
    pub(crate) versus: Option<String>,
    /// The API to append with; several are measured in turns.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "sessions")]
    pub(crate) to: Vec<Api>,
    /// In every other round, list sessions continuously with this query, such as `metadata.user=7`.
    #[arg(long, value_name = "QUERY")]
    pub(crate) lists: Option<String>,
    /// The number of additional sessions, created before the first round.
    #[arg(long, default_value_t = 0, value_name = "SESSIONS")]
    pub(crate) among: usize,
    /// The number of connections, each with at most one request in flight.
    #[arg(long, default_value = "64")]
    pub(crate) clients: NonZeroU32,
    /// The number of sessions to append to; by default the number of clients.
    #[arg(long)]
    pub(crate) sessions: Option<NonZeroU32>,
    /// Appends a second of all clients together, at fixed times (open loop).
    #[arg(long, required_unless_present = "closed", conflicts_with = "closed")]
    pub(crate) rate: Option<NonZeroU32>,
    /// Each client sends its next append after the response to the last one (closed loop).
    #[arg(long)]
    pub(crate) closed: bool,
    /// The measured time of each round, in seconds.
    #[arg(long, default_value_t = 10.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 2.0, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// The size of the payload's JSON in bytes; the request's body has about 110 more.
    #[arg(long, default_value_t = 256)]
    pub(crate) bytes: usize,
    /// The number of events in one request, of which all or none are appended.
    #[arg(long, default_value = "1", value_name = "EVENTS", value_parser = value_parser!(u32).range(1..=BATCH_EVENTS_MAX as i64))]
    pub(crate) batch: u32,
    /// The number of threads of the load generator.
    #[arg(long, default_value = "1")]
    pub(crate) threads: NonZeroU32,
    /// Measure the device before and after each round, in the same directory and with the same
    /// load. With `--rate`, the device serves the same open loop.
    #[arg(long)]
    pub(crate) against_disk: bool,
    /// Apply the same load to other installed programs, in turns with the server.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PEER")]
    pub(crate) beside: Vec<Peer>,
    /// Whether events have a producer; by default `with`. Peers get no deduplication, so the
    /// default with `--beside` is `without,with`.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) producer: Vec<Producer>,
    /// Use TLS and an access token, on so many nodes of one core. Only a single node is pinned.
    #[arg(long, value_name = "NODES", conflicts_with_all = ["url", "producer", "beside"])]
    #[arg(value_parser = value_parser!(u8).range(1..=5))]
    pub(crate) production: Option<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Producer {
    Without,
    With,
}

#[derive(Debug, Clone, Parser)]
pub(crate) struct Bulk {
    /// The sizes to measure, as bytes of a payload's JSON.
    #[arg(long, value_delimiter = ',', default_value = "256,4096")]
    pub(crate) bytes: Vec<usize>,
    /// The number of events in one request.
    #[arg(long, default_value = "100", value_name = "EVENTS", value_parser = value_parser!(u32).range(1..=BATCH_EVENTS_MAX as i64))]
    pub(crate) batch: u32,
    /// The number of connections, each with its own session and one request in flight.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=256))]
    pub(crate) clients: u16,
    /// The measured time of each round's batches, in seconds.
    #[arg(long, default_value_t = 3.0, value_parser = |text: &str| seconds_from(0.1, text))]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 0.5, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// Whether events have a producer; both ways are measured in turns.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "without,with")]
    pub(crate) producer: Vec<Producer>,
    /// Also store so many megabytes of payloads in each server, and replay them from memory and
    /// after a flush. Starcite then has one core.
    #[arg(long, value_name = "MB")]
    pub(crate) equal_replays: Option<NonZeroU32>,
    /// Apply the same load to the installed Valkey, as pipelined `XADD` and as `XRANGE`.
    #[arg(long)]
    pub(crate) peer: bool,
    /// Another binary of Starcite, measured in turns with the first one.
    #[arg(long, value_name = "PATH")]
    pub(crate) versus: Option<PathBuf>,
}

impl Default for Bulk {
    fn default() -> Bulk {
        Bulk::parse_from(["bulk"])
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ClusterAppends {
    /// The loads to measure, as numbers of clients with one append in flight.
    #[arg(long, value_delimiter = ',', default_value = "64,256")]
    pub(crate) clients: Vec<NonZeroU32>,
    /// The measured time of each round, in seconds.
    #[arg(long, default_value_t = 1.5, value_parser = |text: &str| seconds_from(0.1, text))]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 0.5, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// Whether events have a producer. With one, each message of NATS has a `Nats-Msg-Id`.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "without")]
    pub(crate) producer: Vec<Producer>,
    /// Apply the same load to three nodes of the installed `nats-server`, 2.11 or later.
    #[arg(long)]
    pub(crate) peer: bool,
    /// Another binary of Starcite, measured in turns with the first one.
    #[arg(long, value_name = "PATH")]
    pub(crate) versus: Option<PathBuf>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ChatReads {
    /// The number of users, who have 50 short chats each.
    #[arg(long, default_value = "20")]
    pub(crate) users: NonZeroUsize,
    /// The time of each round, in seconds. The kernel counts CPU time in hundredths.
    #[arg(long, default_value_t = 0.5, value_parser = seconds)]
    pub(crate) seconds: f64,
}

/// A program to compare with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Peer {
    /// Streams of `redis-server`, with `appendonly yes` and `appendfsync always`.
    Redis,
    /// The same with `valkey-server`.
    Valkey,
    /// `durable-streams-server`, which the package `durable-streams` of crates.io installs.
    DurableStreams,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Peer::Redis => "redis",
            Peer::Valkey => "valkey",
            Peer::DurableStreams => "durable-streams",
        })
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Tail {
    #[command(flatten)]
    pub(crate) place: Where,
    /// The number of tails of the session.
    #[arg(long, default_value = "1")]
    pub(crate) tails: NonZeroU32,
    /// Appends a second to the session.
    #[arg(long, default_value = "100")]
    pub(crate) rate: NonZeroU32,
    /// The measured time of each round, in seconds.
    #[arg(long, default_value_t = 10.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// The warm-up before it, in seconds.
    #[arg(long, default_value_t = 1.0, value_parser = seconds)]
    pub(crate) warmup: f64,
    /// The size of the payload's JSON in bytes, at least 49.
    #[arg(long, default_value_t = 256)]
    pub(crate) bytes: usize,
    /// The number of events of the replayed session; 0 for no replay.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) replay: u32,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Callers {
    /// How long the quiet tenant is measured in each case.
    #[arg(long, default_value = "5", value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Measure only these kinds of careless caller.
    #[arg(long, value_delimiter = ',')]
    pub(crate) only: Vec<Careless>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Careless {
    /// Opens connections, and closes none.
    Connections,
    /// Joins topics, and leaves none.
    Tails,
    /// Has hundreds of slow lists in progress, and aborts them.
    Lists,
    /// Creates temporary chats with large metadata.
    Memory,
    /// Creates feeds, and deletes none.
    Feeds,
    /// Reads a chat in a loop.
    Rate,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Libraries {
    /// The appends of a round. As many precede them, to warm up.
    #[arg(long, default_value = "2000")]
    pub(crate) appends: NonZeroU32,
    /// Starcite's repository, which has the libraries.
    #[arg(long, default_value = ".")]
    pub(crate) sources: PathBuf,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Topics {
    /// The number of topics, each for a different session.
    #[arg(long, default_value = "10000")]
    pub(crate) topics: NonZeroU32,
    /// The number of sockets that share them, with at most 1,000 topics each.
    #[arg(long, default_value = "20")]
    pub(crate) sockets: NonZeroU32,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Chats {
    #[command(flatten)]
    pub(crate) place: Where,
    /// The number of sessions; each user has 200.
    #[arg(long, default_value = "1000000")]
    pub(crate) sessions: NonZeroU32,
    /// The number of events of one long chat.
    #[arg(long, default_value = "100000")]
    pub(crate) events: NonZeroU32,
    /// How often each list and page is read.
    #[arg(long, default_value = "2000")]
    pub(crate) requests: NonZeroU32,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Footprint {
    /// The number of answers, each of 900 to 1,500 tokens; 0 to measure no sizes.
    #[arg(long, default_value_t = 100)]
    pub(crate) answers: usize,
    /// The JSON of a token.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "ai-sdk,openai")]
    pub(crate) form: Vec<Form>,
    /// How the answers are written to Starcite.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "piped,single")]
    pub(crate) writes: Vec<Writes>,
    /// Store the same events in other installed programs.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PEER")]
    pub(crate) beside: Vec<Store>,
    /// The number of turns of the chat, each with an answer of 1,500 tokens; 0 to measure no reads.
    #[arg(long, default_value_t = 40)]
    pub(crate) turns: usize,
    /// Another binary of Starcite, measured in turns with the first one.
    #[arg(long, value_name = "PATH")]
    pub(crate) versus: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// A `text-delta` of the AI SDK.
    AiSdk,
    /// A chunk of OpenAI's Chat Completions, with its random `obfuscation`.
    Openai,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Writes {
    /// One answer after the other, each as one streamed append.
    Piped,
    /// All answers at once, with a request for each token.
    Single,
}

/// A program that stores events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Store {
    /// A stream of `redis-server` for each answer.
    Redis,
    /// A table of PostgreSQL with a row for each token, and its primary key. Without a system
    /// installation, the server comes from PyPI, as it does for the tests.
    Postgres,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Disk {
    /// The time of each round, in seconds.
    #[arg(long, default_value_t = 2.0, value_parser = seconds)]
    pub(crate) seconds: f64,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Log {
    /// The numbers of writers to measure.
    #[arg(long, value_delimiter = ',', default_value = "1,8,64,512")]
    pub(crate) writers: Vec<NonZeroU32>,
    /// The time of each round, in seconds.
    #[arg(long, default_value_t = 1.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// The size of a record's payload in bytes.
    #[arg(long, default_value_t = 256)]
    pub(crate) bytes: usize,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct IdleChats {
    /// The sizes to measure, as numbers of chats. Each has a question and a short answer in a run.
    #[arg(long, value_delimiter = ',', default_value = "1000000,10000000")]
    pub(crate) chats: Vec<NonZeroU32>,
    /// The server's memory for sessions, as `STARCITE_SESSION_STORE_MAX_SIZE`; by default that of
    /// a node with 4 GB.
    #[arg(long, default_value = "1365MB", value_name = "SIZE")]
    pub(crate) session_memory: String,
    /// At the last size, also measure these operations. Without names, measure each of them.
    #[arg(long, num_args = 0.., value_delimiter = ',', value_name = "NAME")]
    pub(crate) operations: Option<Vec<Operation>>,
    /// Keep the node in this directory, and continue with the chats that an earlier run has left
    /// there. The run removes the node after any operation that changes it.
    #[arg(long, value_name = "DIR", conflicts_with = "versus")]
    pub(crate) keep: Option<PathBuf>,
    /// Measure only those operations, in turns with this other binary of the server.
    #[arg(long, value_name = "BINARY", requires = "operations")]
    pub(crate) versus: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Operation {
    List,
    Backup,
    /// The export of a backup.
    Export,
    /// Flushes of 1,000 changed chats each, and the merges of their tables.
    Flushes,
    /// The redaction of a question in 1,000 chats.
    Redaction,
    /// A scrub that takes an hour for all chats.
    Scrub,
    /// The archiving of all chats to a directory, and then the eviction of up to 256 MiB.
    Archive,
    /// The deletion of a tenth of the chats.
    Deletion,
    Doubling,
    /// Two new nodes.
    Nodes,
}

impl IdleChats {
    pub(crate) fn measures(&self, operation: Operation) -> bool {
        self.operations.as_ref().is_some_and(|all| all.is_empty() || all.contains(&operation))
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Archive {
    #[command(flatten)]
    pub(crate) append: Append,
    /// The server's memory for events, as `STARCITE_EVENT_STORE_MAX_SIZE`.
    #[arg(long, default_value = "4MB", value_name = "SIZE")]
    pub(crate) memory: String,
    /// The limit of the server's disk usage, as `STARCITE_DISK_MAX_SIZE`.
    #[arg(long, default_value = "1MB", value_name = "SIZE")]
    pub(crate) disk: String,
    /// The added latency of a slow archive in milliseconds. Only works for an archive with an http
    /// address.
    #[arg(long, default_value_t = 500)]
    pub(crate) delay: u64,
    /// The number of events of the session replayed from the archive; 0 for no replay.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) replay: u32,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ArchiveCost {
    /// The number of chats, each with one answer.
    #[arg(long, default_value = "1000")]
    pub(crate) chats: NonZeroU32,
    /// The tokens of an answer, in the form of the AI SDK.
    #[arg(long, default_value = "900")]
    pub(crate) tokens: NonZeroU32,
    /// Tokens a second of each answer.
    #[arg(long, default_value = "50")]
    pub(crate) rate: NonZeroU32,
    /// The time in which all answers are written, in seconds.
    #[arg(long, default_value_t = 60.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// The added latency of each request to the store, in milliseconds.
    #[arg(long, default_value_t = 30)]
    pub(crate) delay: u64,
    /// The server's `STARCITE_ARCHIVE_FLUSH_INTERVAL_MS`.
    #[arg(long, default_value_t = 5_000, value_name = "MS")]
    pub(crate) flush_interval: u64,
    /// The server's `STARCITE_ERASE_WITHIN`. A short time has packs replaced sooner.
    #[arg(long, default_value = "1day", value_name = "TIME")]
    pub(crate) erase_within: String,
    /// The layouts to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "v1,packed")]
    pub(crate) layout: Vec<Layout>,
    /// The stores to measure; this program starts them.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "seaweedfs")]
    pub(crate) store: Vec<ObjectStore>,
}

/// A value of `STARCITE_ARCHIVE_LAYOUT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Layout {
    V1,
    Packed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ObjectStore {
    /// A real S3 server, which is installed from PyPI.
    Seaweedfs,
    /// A mock with the rules of Cloudflare R2.
    R2,
    /// A mock with the rules of Google Cloud Storage.
    Google,
}
