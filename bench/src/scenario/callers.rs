//! The `callers` scenario: a quiet tenant's latencies and refusals, alone and beside a careless
//! caller that has reached a shared bound and keeps trying. Each case has a new server with one
//! core, so both callers share everything.

mod careless;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use model::config;
use model::metric::Metric;

use self::careless::Caller;
use crate::client::blocking::Client;
use crate::options::{Callers, Careless, Common};
use crate::report::{Figure, Latencies, Report, Unit};
use crate::request::Target;
use crate::scenario::{rounds, seconds, target, until};
use crate::scratch::Scratch;
use crate::server::credentials::Credentials;
use crate::server::{Server, program};

/// Between two visits of the quiet tenant, which stays far below its rate limit.
const PAUSE: Duration = Duration::from_millis(10);
/// A p99 needs as many samples.
const VISITS_MIN: usize = 100;
const STEPS: [&str; 4] = ["connect and create", "tail", "append", "list"];
const FEED: &str = r#"{"type":"feed","pattern":"none/*"}"#;

/// What the quiet tenant has seen.
#[derive(Debug, Default)]
struct Outcome {
    latencies: [Latencies; STEPS.len()],
    refusals: Vec<String>,
}

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Callers, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("callers");
    report.set("seconds", options.seconds);
    let (program, time) = (program(common.server.as_deref())?, seconds(options.seconds)?);
    let credentials = Credentials::generate();
    let kinds = if options.only.is_empty() { Careless::value_variants() } else { &options.only };
    rounds(common, |_, background| {
        let mut alone = None;
        for kind in std::iter::once(None).chain(kinds.iter().copied().map(Some)) {
            let (outcome, refused) = case(&program, &common.dir, &credentials, kind, time)?;
            let name =
                kind.map_or("alone".to_owned(), |it| format!("beside {it:?}").to_lowercase());
            if let Some(first) = outcome.refusals.first() {
                report.doubt(format!("{name}, the quiet tenant was refused: {first}"));
            }
            let mut figures = vec![
                Figure::count("quiet tenant refused", outcome.refusals.len() as u64),
                Figure::new("careless caller refused", Unit::Count, refused),
            ];
            let p99 = outcome.latencies.map(|latencies| latencies.percentile("p99"));
            for ((step, p99), alone) in STEPS.iter().zip(p99).zip(*alone.get_or_insert(p99)) {
                for (label, value) in [("p99", p99), ("p99, alone", kind.and(alone))] {
                    figures.extend(
                        value.map(|it| Figure::new(format!("{step} {label}"), Unit::Micros, it)),
                    );
                }
            }
            report.add(&format!("{}, {name}", background.name), figures);
        }
        Ok(())
    })?;
    Ok(report.conclude())
}

/// Measures one case. Also returns the refusals that the server has counted.
fn case(
    program: &Path,
    dir: &Path,
    credentials: &Credentials,
    kind: Option<Careless>,
    time: Duration,
) -> Result<(Outcome, f64), String> {
    let mut settings = credentials.issuer_settings().to_vec();
    settings.push((config::CORES.name, "1".to_owned()));
    // The careless user's lists cost most where they cover its whole tenant.
    settings.push((config::AUTH_JWT_REACH.name, "tenant".to_owned()));
    settings.extend(kind.and_then(careless::setting).map(|(name, value)| (name, value.to_owned())));
    let scratch = Scratch::new(dir)?;
    let server = Server::start_with(program, scratch.path(), &settings)?;
    let of = |tenant, subject, number| {
        target(server.address().into(), Some(credentials.jwt(tenant, subject)), number)
    };
    let quiet = of("quiet", "svc:backend", 1);
    let outcome = if let Some(kind) = kind {
        let target = match kind {
            // Only the principals of one tenant share a rate.
            Careless::Rate => of("quiet", "user:ann", 2),
            Careless::Feeds => of("careless", "svc:worker", 2),
            _ => of("careless", "user:ann", 2),
        };
        let mut careless = Caller::new(kind, target)?;
        thread::scope(|scope| {
            let measurement = scope.spawn(|| {
                until("the careless caller is refused", || {
                    Ok(0.0 < server.metric(Metric::CallerRefusals)?)
                })?;
                measure(&quiet, time)
            });
            while !measurement.is_finished() {
                careless.step()?;
            }
            measurement.join().expect("the measurement does not panic")
        })?
    } else {
        measure(&quiet, time)?
    };
    let refused = server.metric(Metric::CallerRefusals)?;
    server.process.stop()?;
    Ok((outcome, refused))
}

/// Uses each shared bound: visits new chats, and at last creates a feed.
fn measure(quiet: &Target, time: Duration) -> Result<Outcome, String> {
    let (began, mut outcome) = (Instant::now(), Outcome::default());
    for chat in (0..).take_while(|chat| *chat < VISITS_MIN || began.elapsed() < time) {
        outcome.refusals.extend(visit(quiet, chat, &mut outcome.latencies).err());
        thread::sleep(PAUSE);
    }
    let feed = quiet.request("PUT /v1/stream/__ds/subscriptions/quiet", FEED);
    outcome.refusals.extend(Client::connect(quiet.address)?.send(&feed).err());
    Ok(outcome)
}

/// Takes the [`STEPS`].
fn visit(quiet: &Target, chat: usize, latencies: &mut [Latencies]) -> Result<(), String> {
    let (mut began, mut latencies) = (Instant::now(), latencies.iter_mut());
    let mut end_step = || {
        latencies.next().expect("each step has a name").record(began.elapsed());
        began = Instant::now();
    };
    let path = format!("/v1/sessions/{}", quiet.session(chat));
    let mut client = Client::connect(quiet.address)?;
    client.send(&quiet.create(chat))?;
    end_step();
    let _tail = careless::websocket(quiet, &format!("{path}/tail?access_token"))?;
    end_step();
    let event = r#"{"type":"message","payload":{"text":"Hello"},"idempotency_key":"1"}"#;
    client.send(&quiet.request(&format!("POST {path}/append"), event))?;
    end_step();
    client.send(&quiet.list("order=recent"))?;
    end_step();
    Ok(())
}
