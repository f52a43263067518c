//! The directory of a report: its page, its JSON, its plots and its histograms.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use humantime::format_rfc3339_seconds;
use serde_json::{Value, json};

use crate::report::{Report, Spread, histogram_log, plot};
use crate::survey::chat_product::ChatProduct;
use crate::survey::page;
use crate::survey::results::{Case, Results, Round, Section};

pub(super) const PAGE: &str = "report.html";
/// The version of the JSON format.
const FORMAT: u32 = 1;

/// Creates the directory before the first round, so that a bad one wastes no measurement.
pub(super) fn directory(given: Option<&Path>, now: SystemTime) -> Result<PathBuf, String> {
    let time = format_rfc3339_seconds(now).to_string().replace(['-', ':'], "");
    let dir = given.map_or_else(|| format!("starcite-report-{time}").into(), Path::to_owned);
    let failed = |error| format!("--out {}: {error}", dir.display());
    if fs::create_dir_all(&dir).and_then(|()| fs::read_dir(&dir)).map_err(failed)?.count() != 0 {
        return Err(format!("--out {} has files: name a new or empty directory", dir.display()));
    }
    let page = dir.join(PAGE);
    fs::write(&page, "").and_then(|()| fs::remove_file(&page)).map_err(failed)?;
    Ok(dir)
}

pub(super) fn write(results: &Results, dir: &Path) -> Result<(), String> {
    let put = |name: &str, text: String| {
        let file = dir.join(name);
        fs::write(&file, text).map_err(|error| format!("{}: {error}", file.display()))
    };
    if let Some(product) = &results.product {
        put("product.svg", plot::grid(&product.plots()))?;
        put("product-chart.svg", product.chart())?;
    }
    for section in &results.sections {
        let line = |Round { subject, load, start, sample, .. }: &Round| {
            let tag = format!("{}-{load}", subject.name().to_lowercase().replace(' ', "-"));
            histogram_log::line(&tag, *start, sample.length, &sample.latencies)
        };
        let (id, lines) = (section.part.id, section.rounds().map(line).collect::<String>());
        put(&format!("{id}.hlog"), histogram_log::head(results.started) + &lines)?;
        if let Some(svg) = page::load_plot(section, plot::WIDE) {
            put(&format!("{id}.svg"), svg)?;
        }
    }
    put("report.json", format!("{:#}\n", json(results)))?;
    put(PAGE, page::html(results))
}

pub(super) fn json(results: &Results) -> Value {
    let mut all = json!({
        "format": FORMAT,
        "started": format_rfc3339_seconds(results.started).to_string(),
        "runs": results.runs,
        "product": results.product.as_ref().map(ChatProduct::json),
        "bulk": results.bulk.as_ref().map(Report::json),
        "sections": Value::from_iter(results.sections.iter().map(|it| (it.part.id, section(it)))),
        "notes": results.notes,
        "failures": results.failures,
        "sound": results.failures.is_empty(),
    });
    for (heading, facts) in &results.facts {
        all[heading.to_lowercase()] = facts.iter().cloned().collect();
    }
    all
}

fn section(section: &Section) -> Value {
    let case = |case: &Case<'_>| {
        let names = case.samples.iter().flat_map(|it| &it.figures).map(|it| it.name.as_str());
        let pooled = case.pooled().figures("").into_iter().map(|it| (it.name, it.value));
        let ratios = section.compared().map(|name| (name, spread(case.ratio(name))));
        json!({
            "subject": case.subject.name(),
            "load": case.load,
            "figures": Value::from_iter(names.map(|name| (name, spread(case.spread(name))))),
            "pooled": Value::from_iter(pooled),
            "ratios": (!case.pairs.is_empty()).then(|| Value::from_iter(ratios)),
        })
    };
    let figures = section.rounds().flat_map(|round| &round.sample.figures);
    let capacity =
        section.subjects().into_iter().map(|it| (it.name(), spread(section.capacity(it))));
    json!({
        "title": section.part.title,
        "load_unit": section.part.load_unit(),
        "units": Value::from_iter(figures.map(|it| (&it.name, it.unit.to_string()))),
        "capacity": section.part.labels().map(|_| Value::from_iter(capacity)),
        "cases": Value::from_iter(section.cases().iter().map(case)),
        "rounds": Value::from_iter(section.rounds().map(round)),
    })
}

fn round(Round { run, subject, load, sample, .. }: &Round) -> Value {
    json!({
        "run": run,
        "subject": subject.name(),
        "load": load,
        "samples": sample.latencies.count(),
        "figures": Value::from_iter(sample.figures.iter().map(|it| (&it.name, it.value))),
        "remarks": sample.remarks(),
    })
}

fn spread(spread: Option<Spread>) -> Value {
    spread.map(|it| json!({ "min": it.min, "median": it.median, "max": it.max })).into()
}
