//! The documents that are generated from tables of the model.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use model::config::{
    CA_FILE, Kind, Notice, SETTINGS, TOKEN, TOKEN_FILE, URL, Variable, WITHOUT_EFFECT,
    WithoutEffect, other_names,
};
use model::error::{CarriedOut, Code, Fatal};
use model::metric::{self, Metric};

use crate::{monitoring, package};

/// Marks a page as generated.
pub(crate) const NOTE: &str =
    "<!-- Written by `cargo xtask docs` from the tables of `engine/model`. -->";

/// These have no effect on a server, but configure its clients.
const CLIENT_VARIABLES: [Variable; 4] = [URL, TOKEN, TOKEN_FILE, CA_FILE];

/// Every generated document: its path and its text.
pub(crate) fn all() -> Vec<(&'static str, String)> {
    vec![
        ("docs/reference/config.md", config()),
        ("docs/reference/errors.md", errors()),
        ("docs/reference/metrics.md", metrics()),
        ("tools/package/starcite.env", package::environment()),
        ("tools/package/alerts.yaml", monitoring::rules()),
        // Helm reads no file outside the chart.
        ("tools/package/helm/starcite/files/alerts.yaml", monitoring::rules()),
        ("tools/package/grafana.json", monitoring::dashboard()),
    ]
}

/// Writes the documents that have changed.
///
/// # Errors
/// If a file cannot be written.
pub(crate) fn write(root: &Path) -> Result<(), String> {
    for (path, text) in all() {
        let place = root.join(path);
        if fs::read_to_string(&place).is_ok_and(|old| old == text) {
            continue;
        }
        let folder = place.parent().expect("a document lies in a folder");
        fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        fs::write(&place, text).map_err(|error| format!("{path}: {error}"))?;
    }
    Ok(())
}

fn config() -> String {
    let mut text = format!(
        "# Configuration\n\n{NOTE}\n\n\
         `starcite serve` is configured by environment variables. A flag overrides its variable.\n\n\
         A setting takes effect, or the server does not start: it prints one line that names the variable, \
         and exits with status {}. It refuses:\n\n\
         * an invalid value;\n\
         * an unknown variable that begins with `STARCITE_` or `FASTPACA_`, except for those that \
         Kubernetes and Docker add for a service;\n\
         * any other name that is one slip away from an unset setting, such as `CLUSTER_NODE`;\n\
         * half of a group, such as a certificate without its key;\n\
         * a setting that another switches off, such as an issuer beside `STARCITE_AUTH_MODE=none`.\n\n\
         Numbers are positive integers. Sizes in settings are integers with a unit in powers of 1024, in upper or \
         lower case (`B`, `K`, `KB`, `KiB`, `M`, ... `T`); **without a unit they are megabytes**. \
         Boolean values are `1`, `true`, `yes`, `on` or `0`, `false`, `no`, `off`.\n\n\
         A variable under \"other names\" is read where the first one is not set.\n\n\
         [`--env-file` and `--check`](../operating/production.md#check-the-settings) read the settings from a \
         file, and check them without starting a server.\n\n",
        Fatal::Configuration.status()
    );
    table(&mut text, ["variable", "other names", "flag", "value", "when not set", "meaning"]);
    for variable in SETTINGS {
        let others: Vec<String> = other_names(variable).map(name).collect();
        row(
            &mut text,
            [
                name(variable),
                others.join(", "),
                flag(variable),
                kind(variable),
                default(variable),
                meaning(variable),
            ],
        );
    }

    text.push_str(
        "\n## Variables of clients\n\n\
         The commands that connect to a server read these variables. A server ignores them.\n\n",
    );
    table(&mut text, ["variable", "meaning"]);
    for variable in &CLIENT_VARIABLES {
        row(&mut text, [name(variable), meaning(variable)]);
    }

    text.push_str(
        "\n## Accepted without effect\n\n\
         These variables belong to other implementations or their clients. Their format is checked, and the log names each one that is set, \
         at level `debug` if its effect is not needed here.\n\n",
    );
    table(&mut text, ["variable", "value", "level", "why it has no effect"]);
    for WithoutEffect { variable, notice } in WITHOUT_EFFECT {
        if CLIENT_VARIABLES.iter().any(|client| client.name == variable.name) {
            continue;
        }
        let level = match notice {
            Notice::Warn => "`warn`",
            Notice::Debug => "`debug`",
        };
        row(&mut text, [name(variable), kind(variable), level.to_owned(), meaning(variable)]);
    }
    text
}

fn errors() -> String {
    let mut text = format!(
        "# Errors\n\n{NOTE}\n\n\
         An error response is a JSON object `{{\"error\": code, \"message\": text}}`. Programs should use the code, \
         and show the text to people. *No* under \"carried out\" means that the request has no effect. *Unknown* means \
         that it may have been carried out, or may still be. Retry an append with the same `producer_id` and \
         `producer_seq`: it is appended only once.\n\n"
    );
    table(&mut text, ["code", "status", "carried out", "retry after", "default text"]);
    for code in Code::ALL {
        let effect = match code.carried_out() {
            CarriedOut::No => "no",
            CarriedOut::Unknown => "unknown",
        };
        let retry = code.retry_after_seconds().map(|seconds| format!("{seconds} s"));
        row(
            &mut text,
            [
                format!("`{}`", code.name()),
                code.status().to_string(),
                effect.to_owned(),
                retry.unwrap_or_default(),
                code.message().to_owned(),
            ],
        );
    }
    text.push_str("\n## Exit status\n\n");
    table(&mut text, ["status", "why the process ended"]);
    row(&mut text, ["0".to_owned(), "The server was stopped.".to_owned()]);
    for fatal in Fatal::ALL {
        row(&mut text, [fatal.status().to_string(), fatal.meaning().to_owned()]);
    }
    text
}

fn metrics() -> String {
    let mut text = format!(
        "# Metrics\n\n{NOTE}\n\n\
         `GET /metrics` returns them in the Prometheus text format, unless `STARCITE_ENABLE_TELEMETRY` \
         is off. Labels have a small, fixed set of values, never ids of sessions, events or clients. `tenant_id` names \
         tenants only at the operator's port, at most 1,000; the others are `_other`. At other ports all are `service`.\n\n"
    );
    table(&mut text, ["metric", "kind", "unit", "labels", "meaning"]);
    for metric in Metric::ALL {
        let kind = match metric.kind() {
            metric::Kind::Counter => "counter",
            metric::Kind::Gauge => "gauge",
            metric::Kind::Histogram(_) => "histogram",
        };
        let unit = match metric.unit() {
            metric::Unit::Count => "",
            metric::Unit::Bytes => "bytes",
            metric::Unit::Seconds => "seconds",
            metric::Unit::Milliseconds => "milliseconds",
        };
        let labels: Vec<String> =
            metric.labels().iter().map(|label| format!("`{label}`")).collect();
        row(
            &mut text,
            [
                format!("`{}`", metric.name()),
                kind.to_owned(),
                unit.to_owned(),
                labels.join(", "),
                metric.help().to_owned(),
            ],
        );
    }
    text.push_str("\nSome metrics are also served under a name that they had before.\n\n");
    table(&mut text, ["older name", "metric"]);
    for (metric, older) in metric::OLDER_NAMES {
        row(&mut text, [format!("`{older}`"), format!("`{}`", metric.name())]);
    }
    text
}

fn name(variable: &Variable) -> String {
    format!("`{}`", variable.name)
}

fn flag(variable: &Variable) -> String {
    if variable.flag.is_empty() { String::new() } else { format!("`--{}`", variable.flag) }
}

fn default(variable: &Variable) -> String {
    variable.default.to_owned()
}

fn meaning(variable: &Variable) -> String {
    variable.meaning.to_owned()
}

fn kind(variable: &Variable) -> String {
    match variable.kind {
        Kind::Integer => "number".to_owned(),
        Kind::IntegerOrZero => "number or 0".to_owned(),
        Kind::Size => "size".to_owned(),
        Kind::Fraction => "0.01 to 0.99".to_owned(),
        Kind::Boolean => "yes or no".to_owned(),
        Kind::Word(words) => {
            words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
        }
        Kind::Text | Kind::Secret => "text".to_owned(),
    }
}

fn table<const COLUMNS: usize>(text: &mut String, heads: [&str; COLUMNS]) {
    row(text, heads.map(str::to_owned));
    row(text, heads.map(|_| "---".to_owned()));
}

fn row<const COLUMNS: usize>(text: &mut String, cells: [String; COLUMNS]) {
    let cells = cells.map(|cell| cell.replace('|', "\\|")).join(" | ");
    writeln!(text, "| {cells} |").expect("a string takes every write");
}
