//! Prints a line for each appended event.

use model::json::Json;

use crate::base::failure::Failure;
use crate::base::output::{self, Lines};

/// What a response holds, and how it is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Single,
    /// The receipts of a batch, each as the server wrote it.
    Batch,
    /// The receipts of a batch, each as if its event had had a request of its own.
    BatchAsSingles,
}

pub(super) fn print(response: &str, style: Style) -> Result<(), Failure> {
    let printed = match style {
        Style::Single => output::line(response),
        Style::Batch | Style::BatchAsSingles => print_batch(response, style),
    };
    // The failure of a closed pipe has no text, but the advice to continue needs a cause.
    printed.map_err(|failure| match failure.message() {
        Some(_) => failure,
        None => Failure::failed("standard output was closed"),
    })
}

fn print_batch(response: &str, style: Style) -> Result<(), Failure> {
    let response = Json::parse(response).unwrap_or_default();
    let (lists, shared): (Vec<_>, Vec<_>) =
        response.members().partition(|(name, _)| name == "events");
    let receipts = lists.last().and_then(|(_, list)| list.as_array());
    let receipts =
        receipts.ok_or_else(|| Failure::failed("the server's response lists no events"))?;
    // Members beside the list, such as `stop`, end the receipt of a single event.
    let shared: String =
        shared.iter().map(|(name, value)| format!(",\"{name}\":{}", value.text())).collect();

    let (mut lines, mut single) = (Lines::new(), String::new());
    for receipt in receipts {
        let line = if style == Style::BatchAsSingles {
            write_as_single(receipt, &shared, &mut single);
            &single
        } else {
            receipt.text()
        };
        lines.line(line.as_bytes())?;
    }
    lines.finish()
}

/// A batch reports its own end as `last_seq`, whereas a single event ends the session itself.
fn write_as_single(receipt: Json<'_>, shared: &str, line: &mut String) {
    line.clear();
    let mut seq = None;
    for (name, mut value) in receipt.members() {
        match &*name {
            "seq" => seq = Some(value),
            "last_seq" => value = seq.unwrap_or(value),
            _ => {}
        }
        line.push_str(if line.is_empty() { "{\"" } else { ",\"" });
        line.push_str(&name);
        line.push_str("\":");
        line.push_str(value.text());
    }
    line.push_str(shared);
    line.push('}');
}
