//! The newest result and time of each test, in a file with one line for each. The times order the
//! next run, and the results tell `full` what `ci` has covered.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::runner::{Ended, Outcome};

const HEADING: &str = "seconds\ttest\tresult\trun\n";

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Record(BTreeMap<String, Row>);

#[derive(Debug, PartialEq)]
struct Row {
    time: Option<Duration>,
    result: String,
    /// The tier and the state of the working tree.
    run: String,
}

impl Record {
    /// Reads the file. Without it, nothing is known of any test.
    pub(crate) fn read(path: &Path) -> Record {
        let row = |line: &str| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [seconds, name, result, run] = cells[..] else { return None };
            let time = seconds.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
            Some((name.to_owned(), Row { time, result: result.to_owned(), run: run.to_owned() }))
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
        for (name, Row { time, result, run }) in rows {
            let seconds = time.map(|time| format!("{:.2}", time.as_secs_f64())).unwrap_or_default();
            text.push_str(&format!("{seconds}\t{name}\t{result}\t{run}\n"));
        }
        fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
    }

    pub(crate) fn add(&mut self, ended: &Ended, run: &str) {
        let (result, time) = match ended.outcome {
            Outcome::Passed => ("passed", Some(ended.time)),
            Outcome::Failed(_) => ("failed", Some(ended.time)),
            Outcome::Skipped(_) => ("skipped", Some(ended.time)),
            // It has stopped at its beginning, so the earlier time stays.
            Outcome::Needs(_) => ("skipped", self.time(&ended.name)),
        };
        let row = Row { time, result: result.to_owned(), run: run.to_owned() };
        self.0.insert(ended.name.clone(), row);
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
