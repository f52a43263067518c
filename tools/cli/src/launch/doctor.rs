//! Checks whether this machine can run a server: what is missing and how to fix it.

pub(crate) mod disk;
pub(crate) mod drive;
pub(crate) mod machine;
pub(crate) mod memory;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use model::config;
use server::setting_warnings::{Process, setting_warnings};

use crate::base::failure::Failure;
use crate::base::output;
use crate::settings::{self, ServeFlags};

#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// The data directory of the planned server; need not exist yet. Defaults to the directory that
    /// `serve` would use.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The subject of the check.
    pub(crate) what: &'static str,
    /// The observed state.
    pub(crate) found: String,
    pub(crate) verdict: Verdict,
}

/// The rating of a finding, with a fix unless it is good.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No problem.
    Good,
    /// A server starts, but performs worse than it could.
    Poor(String),
    /// A server does not start, or would lose events.
    Bad(String),
}

impl Finding {
    pub(crate) fn good(what: &'static str, found: impl Into<String>) -> Finding {
        Finding { what, found: found.into(), verdict: Verdict::Good }
    }

    pub(crate) fn poor(
        what: &'static str,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        Finding { what, found: found.into(), verdict: Verdict::Poor(fix.into()) }
    }

    pub(crate) fn bad(
        what: &'static str,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        Finding { what, found: found.into(), verdict: Verdict::Bad(fix.into()) }
    }

    /// One line for the observation, and one for the fix.
    pub(crate) fn lines(&self) -> Vec<String> {
        let (mark, fix) = match &self.verdict {
            Verdict::Good => ("ok  ", None),
            Verdict::Poor(fix) => ("poor", Some(fix)),
            Verdict::Bad(fix) => ("BAD ", Some(fix)),
        };
        let mut lines = vec![format!("{mark}  {:<16}{}", self.what, self.found)];
        lines.extend(fix.map(|fix| format!("{:22}fix: {fix}", "")));
        lines
    }
}

/// The trimmed text of a file in `/proc` or `/sys`; empty if it cannot be read.
fn kernel_text(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// Unexpected consequences of the settings in this environment. Without settings, or with invalid
/// ones, there are none: `serve --check` reports those.
fn settings_findings() -> Result<Vec<Finding>, Failure> {
    let environment = ServeFlags::default().over_process()?;
    let Ok(understood) = settings::understand(environment, Duration::ZERO) else {
        return Ok(Vec::new());
    };
    let found = setting_warnings(&understood.config, Process::own());
    let fix = "`starcite serve --check` explains each setting";
    Ok(found.into_iter().map(|text| Finding::poor("settings", text, fix)).collect())
}

impl Doctor {
    /// Runs all checks, and fails if a server should not run here.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut bad = 0;
        let mut show = |finding: Finding| -> Result<(), Failure> {
            bad += usize::from(matches!(finding.verdict, Verdict::Bad(_)));
            finding.lines().iter().try_for_each(|line| output::line(line))
        };
        let data_dir = settings::data_dir(self.data_dir)?;
        let io = config::io(&ServeFlags::default().over_process()?)?;
        machine::findings(io).into_iter().try_for_each(&mut show)?;
        disk::findings(&data_dir, &mut show)?;
        settings_findings()?.into_iter().try_for_each(&mut show)?;
        match bad {
            0 => Ok(()),
            1 => Err(Failure::failed("one thing must be fixed before a server runs here")),
            _ => Err(Failure::failed(format!(
                "{bad} things must be fixed before a server runs here"
            ))),
        }
    }
}
