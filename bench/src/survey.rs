//! The command `report`: what a machine or a running cluster can do.
//!
//! A run passes through all sections of the [`plan`], and raises each section's load until the
//! [`subject`]s are overloaded. The [`rig`] measures one round, on nodes that it starts or on a
//! [`running`] cluster. The [`results`] and the [`facts`] become [`files`], such as the [`page`].
//! The [`chat_product`] and the batches are measured before the runs.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the command shows its progress")]

mod chat_product;
mod facts;
mod files;
pub(crate) mod page;
pub(crate) mod plan;
pub(crate) mod results;
mod rig;
pub(crate) mod running;
pub(crate) mod subject;

use std::ffi::OsStr;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use crate::cpu::Meter;
use crate::options::{Bulk, Common, Survey, Where};
use crate::report::{CPUS_QUIET, Report};
use crate::scenario::append::bulk;
use crate::scenario::{Under, smoke};
use crate::scratch::Scratch;
use crate::server::{self, builds};
use crate::survey::chat_product::ChatProduct;
use crate::survey::plan::Part;
use crate::survey::results::{Results, Round, Section};
use crate::survey::rig::{Place, Rig};
use crate::survey::running::Running;
use crate::survey::subject::{Peers, Subject};

/// Fewer runs have no median apart from their extremes.
const RUNS_MIN: u32 = 3;
/// Pauses for a hundredth of the time can decide a p99.
const CPUS_STOLEN_MAX: f64 = 0.01;

/// Measures, and writes the files. Looks for peers in the directories of `path`. Returns whether
/// the figures are valid.
///
/// # Errors
/// If the report cannot be completed. The files then have the rounds that were.
pub(crate) fn run(options: &Survey, common: &Common, path: &OsStr) -> Result<bool, String> {
    if common.hog.is_some() {
        return Err("`report` measures without background load: omit --hog".to_owned());
    }
    if options.url.is_none() {
        Scratch::new(&common.dir)?;
        let place = Place::Here(server::program(common.server.as_deref())?);
        return measure(options, common, &place, &Peers::find(path));
    }
    let place = Where { url: options.url.clone(), token: options.token.clone() };
    let rate = options.max_rate.expect("the option --url requires it");
    let running = Running::connect(Under::new(&place, common)?.target(), rate)?;
    measure(options, common, &Place::Running(running), &Peers::default())
}

/// Like [`run`], after the servers are chosen.
fn measure(
    options: &Survey,
    common: &Common,
    place: &Place,
    peers: &Peers,
) -> Result<bool, String> {
    let mut results = Results {
        started: SystemTime::now(),
        facts: facts::all(options, common, place, peers)?,
        product: None,
        bulk: None,
        sections: plan::parts(options).into_iter().map(Section::new).collect(),
        notes: peers.missing.clone(),
        failures: Vec::new(),
        runs: 0,
    };
    let out = files::directory(options.out.as_deref(), results.started)?;
    if let Place::Running(running) = place {
        results.notes.push(running.warning());
    }
    results.notes.extend(builds::notes());
    results.notes.iter().for_each(|note| eprintln!("{note}"));
    let (began, meter) = (Instant::now(), Meter::start());
    if let (Place::Here(program), 1..) = (place, options.product_seconds) {
        let (peer, faults) =
            (peers.of_product.clone(), [&mut results.failures, &mut results.notes]);
        results.product =
            ChatProduct::measure(options, common, rig::binary(program, 1), peer, faults);
        files::write(&results, &out)?;
    }
    // A closed loop cannot keep to a maximum rate.
    if let (Place::Here(program), None) = (place, options.max_rate) {
        match measure_bulk(options, common, program, peers) {
            Ok(report) => results.bulk = Some(report),
            Err(why) => results.failures.push(format!("{}: {why}", page::BULK_TITLE)),
        }
        files::write(&results, &out)?;
    }
    let mut runner = Runner { options, common, place, peers, began, results };
    let outcome = runner.runs(|results| files::write(results, &out));
    let mut results = runner.results;
    results.failures.extend(outcome.clone().err());
    if let Some(cpus) = meter.others().filter(|cpus| CPUS_QUIET < *cpus) {
        results.notes.push(format!("Other programs used {cpus:.2} CPUs during the measurement."));
    }
    if let Some(cpus) = meter.stolen().filter(|cpus| CPUS_STOLEN_MAX < *cpus) {
        results.notes.push(format!(
            "The host of this virtual machine withheld {cpus:.2} CPUs (steal time). Its pauses \
             delay the servers and the generator alike."
        ));
    }
    files::write(&results, &out)?;
    let mut lines = page::summary(&results);
    lines.extend(results.notes.iter().cloned());
    lines.extend(results.failures.iter().map(|failure| format!("Failed: {failure}")));
    lines.push(format!("The report is {}", out.join(files::PAGE).display()));
    if common.json {
        println!("{}", files::json(&results));
        eprintln!("\n{}", lines.join("\n"));
    } else {
        println!("\n{}", lines.join("\n"));
    }
    outcome.map(|()| results.failures.is_empty())
}

fn measure_bulk(
    survey: &Survey,
    common: &Common,
    program: &Path,
    peers: &Peers,
) -> Result<Report, String> {
    eprintln!("{}", page::BULK_TITLE);
    let options = Bulk {
        // Valkey keeps every byte in memory, and a longer round would take many gigabytes.
        seconds: survey.seconds.min(Bulk::default().seconds),
        warmup: survey.warmup.min(Bulk::default().warmup),
        peer: peers.installed.iter().any(|it| it.0 == Subject::Valkey),
        ..if common.smoke { smoke::bulk_options() } else { Bulk::default() }
    };
    let runs = common.runs.min(NonZeroU32::new(RUNS_MIN).expect("it is not zero"));
    let binaries = [(Subject::Starcite.name().to_owned(), rig::binary(program, 1))];

    let report = bulk::measure(&options, &Common { runs, ..common.clone() }, &binaries)?;
    if report.sound() { Ok(report) } else { Err(report.notes().join("; ")) }
}

struct Runner<'a> {
    options: &'a Survey,
    common: &'a Common,
    place: &'a Place,
    peers: &'a Peers,
    began: Instant,
    results: Results,
}

impl Runner<'_> {
    /// Saves the results after each run, so that an interrupted report keeps them.
    fn runs(&mut self, save: impl Fn(&Results) -> Result<(), String>) -> Result<(), String> {
        let (runs, minutes) = (self.common.runs.get(), self.options.minutes);
        let first_began = Instant::now();
        for run in 1..=runs {
            self.results.runs = run;
            (0..self.results.sections.len()).try_for_each(|section| self.raise_load(section))?;
            if run == runs {
                break;
            }
            let next_end = self.began.elapsed() + first_began.elapsed() / run;
            if RUNS_MIN <= run && Duration::from_mins(minutes.into()) < next_end {
                let note = format!("The report ended after {run} of {runs} runs, because of");
                self.results.notes.push(format!("{note} --minutes {minutes}."));
                break;
            }
            save(&self.results)?;
        }
        Ok(())
    }

    /// Measures a section once, with each subject up to the first load that overloads it.
    fn raise_load(&mut self, section: usize) -> Result<(), String> {
        let (part, run) = (self.results.sections[section].part.clone(), self.results.runs);
        eprintln!("Run {run} of {}: {}", self.common.runs, part.title);
        let mut rig = Rig::new(self.options, self.common, self.place, &part)?;
        let mut subjects = part.subjects(self.peers);
        for load in part.loads.iter().copied() {
            for turn in plan::turns(&subjects, run) {
                let mut rounds = Vec::new();
                for subject in turn {
                    let round = self.round(&mut rig, &part, subject, load)?;
                    if round.as_ref().is_none_or(|round| round.sample.is_overloaded()) {
                        subjects.retain(|other| *other != subject);
                    }
                    rounds.extend(round);
                }
                self.results.sections[section].turns.push(rounds);
            }
        }
        Ok(())
    }

    /// Returns `None` after a failure that the report can continue after.
    fn round(
        &mut self,
        rig: &mut Rig<'_>,
        part: &Part,
        subject: Subject,
        load: NonZeroU32,
    ) -> Result<Option<Round>, String> {
        let (run, start) = (self.results.runs, self.began.elapsed());
        let case = format!("{}, {}", part.load_name(load), subject.name());
        let outcome = rig.measure(subject, load);
        let (line, fault) = match &outcome {
            Ok(sample) => (page::progress(sample), sample.fault.as_ref()),
            Err(error) => (error.clone(), Some(error)),
        };
        let now = self.began.elapsed().as_secs();
        eprintln!("  {}:{:02}  {case}: {line}", now / 60, now % 60);
        if let Some(fault) = fault {
            let fault = format!("{}, run {run}, {case}: {fault}", part.title);
            // A cluster in trouble gets no more load, and a server that cannot start never will.
            let is_final = matches!(self.place, Place::Running(_))
                || outcome.is_err() && run == 1 && load == part.loads[0];
            match subject {
                Subject::Starcite if is_final => return Err(fault),
                Subject::Starcite | Subject::WithProducer | Subject::Device => {
                    self.results.failures.push(fault)
                }
                _ => self.results.notes.push(fault),
            }
        }
        Ok(outcome.ok().map(|sample| Round { run, start, subject, load, sample }))
    }
}
