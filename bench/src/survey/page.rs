//! The report for people: one HTML page that loads nothing, and its sentences for the terminal.

use humantime::format_rfc3339_seconds;

use crate::report::plot::{self, Point, Series, escaped, grouped};
use crate::report::{Report, Spread};
use crate::scenario::LIMITED;
use crate::scenario::answers::{LONGEST_GAP, Outage};
use crate::scenario::append::bulk::{PEER, REPLAY, REPLAY_CPU, WRITE, WRITE_CPU};
use crate::scenario::product::timeline::Operation;
use crate::survey::chat_product::{self, ChatProduct, Measured};
use crate::survey::plan::{Part, Work};
use crate::survey::results::{ACHIEVED, Case, Results, Round, Sample, Section};
use crate::survey::subject::Subject;

pub(super) const BULK_TITLE: &str = "Batches and replays";

/// The headings of a table's columns, each with the HTML of its cell.
type Row<'a> = Vec<(&'a str, Option<String>)>;

pub(crate) fn html(results: &Results) -> String {
    let mut body = String::new();
    if !results.failures.is_empty() {
        body += "<h2><mark>These figures are not valid</mark></h2>";
        body += &list(&results.failures);
    }
    body += "<dl class=summary>";
    if let Some(text) = results.product.as_ref().map(product_finding) {
        body += &format!("<dt><a href=\"#product\">{}</a><dd>{text}\n", chat_product::TITLE);
    }
    if let Some(text) = results.bulk.as_ref().map(bulk_finding) {
        body += &format!("<dt><a href=\"#bulk\">{BULK_TITLE}</a><dd>{text}\n");
    }
    for section in &results.sections {
        let (Part { id, title, .. }, text) = (&section.part, finding(section));
        body += &format!("<dt><a href=\"#{id}\">{title}</a><dd>{text}\n");
    }
    body += "</dl>";
    body += &list(&results.notes);
    body.extend(results.product.iter().map(product_section));
    body.extend(results.bulk.iter().map(bulk_section));
    body.extend(results.sections.iter().filter(|it| it.rounds().next().is_some()).map(section));
    for (heading, facts) in &results.facts {
        let facts = facts.iter().map(|(name, value)| format!("<dt>{name}<dd>{}\n", escaped(value)));
        body += &format!("<h2>{heading}</h2><dl>{}</dl>", facts.collect::<String>());
    }
    format!(
        include_str!("page.html"),
        style = include_str!("page.css"),
        time = format_rfc3339_seconds(results.started),
        runs = results.runs,
        body = body
    )
}

/// A line for each section.
pub(super) fn summary(results: &Results) -> Vec<String> {
    let product = results.product.iter().map(|it| (chat_product::TITLE, product_finding(it)));
    let others = results.sections.iter().map(|it| (it.part.title, finding(it)));
    let bulk = results.bulk.iter().map(|it| (BULK_TITLE, bulk_finding(it)));
    product.chain(bulk).chain(others).map(|(title, text)| format!("{title}: {text}")).collect()
}

pub(super) fn progress(sample: &Sample) -> String {
    let latency = |name| Some(format!("{name} {} ms", millis(sample.value(name)?)));
    let latencies = ["p50", "p99"].into_iter().filter_map(latency);
    latencies.chain(sample.remarks().into_iter().map(str::to_owned)).collect::<Vec<_>>().join(", ")
}

/// The plot of latency against load, for a section that raises the load.
pub(super) fn load_plot(section: &Section, width: f64) -> Option<String> {
    let point = |case: &Case<'_>| {
        let (p50_micros, p99_micros) = (case.spread("p50")?.median, case.spread("p99")?.median);
        Some(Point { load: case.load.get(), p50_micros, p99_micros, is_limited: case.is_limited() })
    };
    let cases = section.cases();
    let points =
        |subject| cases.iter().filter(|it| it.subject == subject).filter_map(point).collect();
    let all: Vec<_> = section.subjects().into_iter().map(|it| series(it, points(it))).collect();
    Some(plot::against_load(section.part.labels()?, &all, width))
}

fn product_finding(product: &ChatProduct) -> String {
    let side = |Measured { side, outcome, .. }: &Measured| {
        let mut parts = vec![format!("{} CPUs", number(outcome.server_cpus()))];
        for operation in [Operation::Token, Operation::Open] {
            let p99 = outcome.timeline.total(operation).percentile("p99");
            parts.extend(p99.map(|it| format!("{} p99 {} ms", operation.name(), millis(it))));
        }
        let limited = outcome.costs.iter().find(|it| it.name == LIMITED && it.value == 1.0);
        parts.extend(limited.map(|it| it.name.clone()));
        format!(" {}: {}.", side.name, parts.join(", "))
    };
    format!("{}.{}", product.load, product.sides.iter().map(side).collect::<String>())
}

fn product_section(product: &ChatProduct) -> String {
    let (mut latencies, mut costs) = (Vec::new(), Vec::new());
    for (operation, name) in Operation::ALL {
        latencies.extend(product.sides.iter().map(|Measured { side, outcome, .. }| {
            let all = outcome.timeline.total(operation);
            vec![
                ("operation", Some(name.to_owned())),
                ("", Some(side.name.clone())),
                ("samples", Some(grouped(all.count() as f64))),
                ("p50 ms", all.percentile("p50").map(millis)),
                ("p99 ms", all.percentile("p99").map(millis)),
                ("p99.9 ms", all.percentile("p99.9").map(millis)),
            ]
        }));
    }
    for figure in product.sides.iter().flat_map(|side| &side.outcome.costs) {
        let mut row = vec![("", Some(format!("{} {}", figure.name, figure.unit)))];
        row.extend(product.sides.iter().map(|Measured { side, outcome, .. }| {
            let value = outcome.costs.iter().find(|it| it.name == figure.name);
            let show = |it: f64| if it.fract() == 0.0 { grouped(it) } else { number(it) };
            (side.name.as_str(), value.map(|it| show(it.value)))
        }));
        if !costs.contains(&row) {
            costs.push(row);
        }
    }
    let sides = product.sides.iter().map(|it| format!("{}: {}", it.side.name, it.includes));
    format!(
        "<h2 id=product>{}</h2><p>Users load sidebars, open chats, ask questions, read live \
         answers and delete chats, all at once and in an open loop. Every result is checked. Each \
         side has one round. A percentile's steps are as wide as its need for samples requires.\
         </p>{}{}<div class=plots>{}</div>{}<h3>CPU time and background work</h3>{}",
        chat_product::TITLE,
        list(&sides.collect::<Vec<_>>()),
        product.chart(),
        product.plots().concat(),
        table(latencies),
        table(costs)
    )
}

fn bulk_finding(bulk: &Report) -> String {
    let rates = |case| {
        let [write, replay] = [WRITE, REPLAY].map(|it| bulk.median(case, it).map(number));
        Some(format!("{}: {} and {}", without_background(case), write?, replay?))
    };
    let cases: Vec<_> = bulk.case_names().filter_map(rates).collect();
    format!("MB/s written and read by {}.", cases.join("; "))
}

fn bulk_section(bulk: &Report) -> String {
    let row = |case| {
        let figure = |name: &str| cell(bulk.spread(case, name), number);
        vec![
            ("", Some(without_background(case).to_owned())),
            ("write, MB/s", figure(WRITE)),
            ("divided by Valkey's", figure(&format!("{WRITE} / {PEER}"))),
            ("CPU per event, &micro;s", figure(WRITE_CPU)),
            ("replay, MB/s", figure(REPLAY)),
            ("divided by Valkey's", figure(&format!("{REPLAY} / {PEER}"))),
            ("CPU per event, &micro;s", figure(REPLAY_CPU)),
        ]
    };
    format!(
        "<h2 id=bulk>{BULK_TITLE}</h2><p>Clients append synced batches of prose in a closed loop, \
         and then read them all back. Rates count the bytes of payloads. The device writes and \
         syncs, or reads, 4 MiB at a time. A replay can come from memory.</p>{}{}",
        table(bulk.case_names().map(row).collect()),
        list(bulk.notes())
    )
}

fn without_background(case: &str) -> &str {
    case.split_once(", ").map_or(case, |(_, name)| name)
}

fn finding(section: &Section) -> String {
    let cases = section.cases();
    let text = cases.first().and_then(|first| match section.part.work {
        Work::Appends | Work::Answers => capacity(section, &cases),
        Work::Device => {
            let at = |name| Some(format!("{} ms at {name}", millis(first.spread(name)?.median)));
            let tail = at("p99").or_else(|| at("max"))?;
            Some(format!("{}, and {tail}.", at("p50")?))
        }
        Work::Failover(_) => {
            let (gap, load) = (first.spread(LONGEST_GAP)?, section.part.load_name(first.load));
            let tokens = match first.samples.iter().all(|sample| sample.is_complete()) {
                true => "Every token arrived once and in order",
                false => "Not every token arrived once and in order",
            };
            Some(format!("{load} paused for at most {} ms. {tokens}.", millis(gap.max)))
        }
    });
    text.unwrap_or_else(|| "not measured.".to_owned())
}

fn capacity(section: &Section, cases: &[Case<'_>]) -> Option<String> {
    let highest = |subject| {
        let Spread { min, median, max } = section.capacity(subject)?;
        let is_next = |it: &&Case<'_>| it.subject == subject && median < it.load.get().into();
        let remarks = [
            (min < max).then(|| format!("{} to {} across runs", grouped(min), grouped(max))),
            match cases.iter().find(is_next) {
                None => Some("the highest load measured".to_owned()),
                Some(next) => next.is_limited().then(|| "then the generator was the limit".into()),
            },
        ];
        let remarks = remarks.into_iter().flatten().collect::<Vec<_>>().join("; ");
        let remarks = if remarks.is_empty() { remarks } else { format!(" ({remarks})") };
        let lowest = grouped(section.part.loads[0].get().into());
        Some((if 0.0 < median { grouped(median) } else { format!("fewer than {lowest}") }, remarks))
    };
    let ((load, remarks), unit) = (highest(Subject::Starcite)?, section.part.load_unit());
    let mut text = format!("{load} {unit} with a p99 within 100 ms{remarks}.");
    for peer in section.subjects().into_iter().filter(|it| *it != Subject::Starcite) {
        let (load, remarks) = highest(peer)?;
        text += &format!(" {}: {load}{remarks}.", peer.name());
    }
    Some(text)
}

fn section(section: &Section) -> String {
    let (part, cases) = (&section.part, section.cases());
    let mut html = format!("<h2 id={}>{}</h2><p>{}</p>", part.id, part.title, introduction(part));
    for (class, width) in [("wide", plot::WIDE), ("narrow", plot::NARROW)] {
        html.extend(load_plot(section, width).map(|svg| format!("<div class={class}>{svg}</div>")));
    }
    html += &table(cases.iter().map(|case| case_row(section, case)).collect());
    let compared = cases.iter().filter(|case| !case.pairs.is_empty());
    let ratios: Vec<Row<'_>> = compared.map(|case| ratio_row(section, case)).collect();
    if !ratios.is_empty() {
        html += "<h3>Starcite divided by each other row</h3><p>Above 1, the other is ahead.</p>";
        html += &table(ratios);
    }
    html += "<h3>Percentiles</h3><div class=plots>";
    for cases in cases.chunk_by(|a, b| a.load == b.load) {
        let all: Vec<_> = cases.iter().map(|it| series(it.subject, it.pooled().curve())).collect();
        html += &plot::percentiles(&part.load_name(cases[0].load), &all);
    }
    let rounds = table(section.rounds().map(|round| round_row(part, round)).collect());
    html + &format!("</div><details><summary>Every round, in order</summary>{rounds}</details>")
}

fn introduction(part: &Part) -> String {
    let work = match part.work {
        Work::Device => {
            "One block is written with direct IO and synced, one at a time. Every append waits \
             for such a write."
        }
        Work::Appends => {
            "Clients send appends to one node at fixed times, in an open loop. The latency counts \
             from the time at which an append is due until its acknowledgement."
        }
        Work::Answers => {
            "Each answer is written token by token at fixed times. The delay counts from the time \
             at which a token is due until the answer's reader has it."
        }
        Work::Failover(Outage::Silence) => {
            "During live answers, the node that leads the most groups is suspended, and its \
             connections stay open. Its writers and readers probe it after a second, and resume at \
             the other nodes after another second."
        }
        Work::Failover(Outage::Kill) => {
            "During live answers, the node that leads the most groups is killed. Its writers and \
             readers resume at the other nodes."
        }
    };
    let shared = " The three nodes share this machine's CPUs and its device.";
    format!("{work}{}", if 1 < part.nodes { shared } else { "" })
}

fn case_row(section: &Section, case: &Case<'_>) -> Row<'static> {
    let (pooled, [p50, p99, cpu]) = (case.pooled(), section.compared());
    let gap = case.spread(LONGEST_GAP).filter(|_| matches!(section.part.work, Work::Failover(_)));
    let overloaded = case.samples.iter().filter(|sample| sample.is_overloaded()).count();
    vec![
        (section.part.load_unit(), Some(grouped(case.load.get().into()))),
        ("", Some(case.subject.name().to_owned())),
        ("achieved", case.spread(ACHIEVED).map(|it| grouped(it.median))),
        ("p50 ms", cell(case.spread(p50), millis)),
        ("p99 ms", cell(case.spread(p99), millis)),
        ("p99.9 ms", pooled.percentile("p99.9").map(millis)),
        ("p99.99 ms", pooled.percentile("p99.99").map(millis)),
        ("longest pause, ms", cell(gap, millis)),
        ("server CPU per event, &micro;s", case.spread(cpu).map(|it| number(it.median))),
        ("rounds", Some(case.samples.len().to_string())),
        ("overloaded", marked(overloaded)),
        ("generator was the limit", marked(case.limited())),
    ]
}

fn ratio_row(section: &Section, case: &Case<'_>) -> Row<'static> {
    let [p50, p99, cpu] = section.compared().map(|figure| cell(case.ratio(figure), number));
    let limited = case.pairs.iter().filter(|pair| pair.iter().any(|it| it.is_limited()));
    vec![
        (section.part.load_unit(), Some(grouped(case.load.get().into()))),
        ("peer", Some(case.subject.name().to_owned())),
        ("p50", p50),
        ("p99", p99),
        ("server CPU per event", cpu),
        ("pairs of rounds", Some(case.pairs.len().to_string())),
        ("generator was the limit", marked(limited.count())),
    ]
}

fn round_row(part: &Part, Round { run, subject, load, sample, .. }: &Round) -> Row<'static> {
    let remarks = escaped(&sample.remarks().join(", "));
    vec![
        (part.load_unit(), Some(grouped(load.get().into()))),
        ("", Some(subject.name().to_owned())),
        ("run", Some(run.to_string())),
        ("samples", Some(grouped(sample.latencies.count() as f64))),
        ("p50 ms", sample.value("p50").map(millis)),
        ("p99 ms", sample.value("p99").map(millis)),
        ("max ms", sample.value("max").map(millis)),
        ("remarks", (!remarks.is_empty()).then(|| format!("<mark>{remarks}</mark>"))),
    ]
}

/// A table of at least one row, without the columns that are empty.
fn table(rows: Vec<Row<'_>>) -> String {
    let columns = (0..rows[0].len()).filter(|at| rows.iter().any(|row| row[*at].1.is_some()));
    let mut html = "<div class=table tabindex=0><table><tr>".to_owned();
    html.extend(columns.clone().map(|at| format!("<th>{}", rows[0][at].0)));
    for row in &rows {
        html += "\n<tr>";
        html.extend(columns.clone().flat_map(|at| ["<td>", row[at].1.as_deref().unwrap_or("")]));
    }
    html + "</table></div>\n"
}

fn list(lines: &[String]) -> String {
    let items: String = lines.iter().map(|line| format!("<li>{}\n", escaped(line))).collect();
    format!("<ul>{items}</ul>")
}

fn series<P>(subject: Subject, points: Vec<P>) -> Series<P> {
    Series { name: subject.name().to_owned(), color: subject as usize, points }
}

fn cell(spread: Option<Spread>, show: fn(f64) -> String) -> Option<String> {
    let [min, median, max] = spread.map(|it| [it.min, it.median, it.max])?.map(show);
    Some(if min == max { median } else { format!("{median} <small>{min}&ndash;{max}</small>") })
}

fn marked(rounds: usize) -> Option<String> {
    (0 < rounds).then(|| format!("<mark>in {rounds}</mark>"))
}

fn millis(micros: f64) -> String {
    number(micros / 1e3)
}

fn number(value: f64) -> String {
    match value {
        ..0.001 => format!("{value:.5}"),
        0.001..0.1 => format!("{value:.3}"),
        0.1..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => grouped(value),
    }
}
