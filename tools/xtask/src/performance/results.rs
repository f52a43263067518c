//! The figures that a benchmark prints with `--json`.

use serde::Deserialize;

/// The first word of a case that ran without background load.
const QUIET: &str = "quiet";

#[derive(Debug, Deserialize)]
pub(crate) struct Results {
    cases: Vec<Case>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Case {
    name: String,
    figures: Vec<Figure>,
}

/// One figure over all rounds.
#[derive(Debug, Deserialize)]
pub(crate) struct Figure {
    name: String,
    pub(crate) unit: String,
    pub(crate) min: f64,
    pub(crate) median: f64,
    pub(crate) max: f64,
}

impl Results {
    /// # Errors
    /// If it is not a benchmark's JSON.
    pub(crate) fn parse(json: &str) -> Result<Results, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    /// # Errors
    /// If the benchmark has not measured it.
    pub(crate) fn case(&self, name: &str) -> Result<&Case, String> {
        let is_named = |case: &&Case| {
            case.name.strip_prefix(QUIET).unwrap_or(&case.name).trim_start_matches(", ") == name
        };
        self.cases.iter().find(is_named).ok_or_else(|| format!("no case is named `{name}`"))
    }
}

impl Case {
    pub(crate) fn figure(&self, name: &str) -> Option<&Figure> {
        self.figures.iter().find(|figure| figure.name == name)
    }

    /// # Errors
    /// If the case lacks the figure.
    pub(crate) fn median(&self, name: &str) -> Result<f64, String> {
        let figure = self.figure(name).ok_or_else(|| format!("`{}` lacks `{name}`", self.name))?;
        Ok(figure.median)
    }
}
