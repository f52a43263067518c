//! The newest result and time of each test, in a file with one line for each. The times order the
//! next run, and the results tell `full` what `ci` has covered.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::runner::{Ended, Outcome};

const HEADING: &str = "seconds\tcpu_seconds\ttest\tresult\trun\n";

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Record(BTreeMap<String, Row>);

#[derive(Debug, Default, PartialEq)]
struct Row {
    time: Option<Duration>,
    cpu_time: Option<Duration>,
    result: String,
    /// The tier and the state of the working tree.
    run: String,
}

impl Record {
    /// Reads the file. Without it, nothing is known of any test.
    pub(crate) fn read(path: &Path) -> Record {
        let row = |line: &str| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [seconds, cpu_seconds, name, result, run] = cells[..] else { return None };
            let parse = |text: &str| Duration::try_from_secs_f64(text.parse().ok()?).ok();
            let (time, cpu_time) = (parse(seconds), parse(cpu_seconds));
            let row = Row { time, cpu_time, result: result.to_owned(), run: run.to_owned() };
            Some((name.to_owned(), row))
        };
        let text = fs::read_to_string(path).unwrap_or_default();
        Record(text.lines().skip(1).filter_map(row).collect())
    }

    /// Writes the file, the slowest test first.
    ///
    /// # Errors
    /// If it cannot be written.
    pub(crate) fn write(&self, path: &Path) -> Result<(), String> {
        let mut rows: Vec<(&String, &Row)> = self.0.iter().collect();
        rows.sort_by_key(|(_, row)| std::cmp::Reverse(row.time));
        let mut text = HEADING.to_owned();
        for (name, Row { time, cpu_time, result, run }) in rows {
            let [seconds, cpu_seconds] = [time, cpu_time]
                .map(|time| time.map(|it| format!("{:.2}", it.as_secs_f64())).unwrap_or_default());
            text.push_str(&format!("{seconds}\t{cpu_seconds}\t{name}\t{result}\t{run}\n"));
        }
        fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
    }

    pub(crate) fn add(&mut self, ended: &Ended, run: &str) {
        let result = match ended.outcome {
            Outcome::Passed => "passed",
            Outcome::Failed(_) => "failed",
            Outcome::Skipped(_) | Outcome::Needs(_) => "skipped",
        };
        let row = self.0.entry(ended.name.clone()).or_default();
        (row.result, row.run) = (result.to_owned(), run.to_owned());
        // A test of a larger tier has stopped at its beginning, so its earlier times stay.
        if !matches!(ended.outcome, Outcome::Needs(_)) {
            (row.time, row.cpu_time) = (Some(ended.time), Some(ended.cpu_time));
        }
    }

    /// Forgets the tests that no longer exist.
    pub(crate) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| exists(name));
    }

    pub(crate) fn time(&self, name: &str) -> Option<Duration> {
        self.0.get(name)?.time
    }

    /// Whether a test has passed in this run; `None` if it was skipped, or has not run there.
    pub(crate) fn has_passed(&self, name: &str, run: &str) -> Option<bool> {
        let row = self.0.get(name).filter(|row| row.run == run && row.result != "skipped")?;
        Some(row.result == "passed")
    }
}
