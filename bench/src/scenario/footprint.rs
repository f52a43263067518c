//! The `footprint` scenario: the bytes that a token takes in memory, in the log and in chunks, and
//! how fast a chat of such tokens is read.

mod long_chat;
mod other_stores;

use std::path::Path;

use model::metric::Metric;

use crate::options::{Common, Footprint, Form, Store, Writes};
use crate::report::{Figure, Report, Unit};
use crate::scenario::model_output::Answer;
use crate::scenario::stored::{Stored, flush};
use crate::scenario::{binaries, quotient};

/// Runs the scenario. Sizes do not vary between rounds, so they are measured once.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Footprint, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("footprint");
    report.set("dir", common.dir.display().to_string());
    report.set("answers", options.answers);
    report.set("turns", options.turns);
    let binaries = binaries(common, options.versus.as_deref())?;
    for form in options.form.iter().copied().filter(|_| 0 < options.answers) {
        let answers: Vec<_> = (0..options.answers).map(|it| Answer::typical(form, it)).collect();
        let payloads = || answers.iter().flat_map(|answer| &answer.payloads);
        let tokens = payloads().count() as u64;
        let mut add = |case: &str, sizes: &[(&str, u64)]| {
            let figure = |(name, bytes): &(&str, u64)| {
                let each = quotient(u128::from(*bytes), tokens.into());
                Figure::new(format!("{name}/token"), Unit::Bytes, each)
            };
            report.add(&format!("{}, {case}", form.name()), sizes.iter().map(figure).collect());
        };
        let text = answers.iter().map(|answer| answer.text.len() as u64).sum();
        let payload = payloads().map(|payload| payload.len() as u64).sum();
        add(&format!("{tokens} tokens"), &[("text", text), ("payload", payload)]);
        for (name, program) in &binaries {
            for writes in options.writes.iter().copied() {
                let how = if writes == Writes::Piped { "piped" } else { "single appends" };
                let sizes = measure(program, common, form, writes, &answers)?;
                add(&format!("{name}, {how}"), &sizes);
            }
        }
        for store in &options.beside {
            match store {
                Store::Redis => add("Redis", &other_stores::redis(&common.dir, form, &answers)?),
                Store::Postgres => add("PostgreSQL", &other_stores::postgres(form, &answers)),
            }
        }
    }
    if 0 < options.turns {
        long_chat::measure(options, common, &binaries, &mut report)?;
    }
    Ok(report.conclude())
}

/// The bytes that the answers take in a new server.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "metrics of bytes")]
fn measure(
    program: &Path,
    common: &Common,
    form: Form,
    writes: Writes,
    answers: &[Answer],
) -> Result<other_stores::Sizes, String> {
    let stored = Stored::start(program, &common.dir, answers.len())?;
    let [log_before] = stored.metrics([Metric::LogBytes])?;
    let resident_before = stored.server.process.memory()?;
    match writes {
        Writes::Piped => (0..).zip(answers).try_for_each(|(at, it)| stored.pipe(at, form, it))?,
        Writes::Single => stored.append(form, answers)?,
    }
    let [memory, log] = stored.metrics([Metric::EventStoreBytes, Metric::LogBytes])?;
    let resident = stored.server.process.memory()?.saturating_sub(resident_before);
    if 0 < stored.chunk_bytes()? {
        return Err("the server flushed before its memory was measured: lower --answers".into());
    }
    flush(&stored.target)?;
    Ok(vec![
        ("memory", memory as u64),
        ("growth of the process", resident),
        ("log", (log - log_before) as u64),
        ("chunks", stored.chunk_bytes()?),
    ])
}
