//! The program deserializes nothing into a `serde_json::Value`, which some member names make
//! recurse without a bound. `model::json::Json` and structs read JSON instead.
//!
//! Types are inferred, so the rule is wider than the fault: a file that calls serde's parser names
//! no such type at all.
//!
//! Nor does it use a `RawValue`, which refuses a member name that stored events may have.

use crate::source::Source;
use crate::tidy::{Findings, is_test, words};
use crate::tree::File;

const CHECKED: [&str; 4] = ["archive/", "engine/", "net/", "tools/cli/src/"];
/// These commands read only the operator's reports, whose member names the server chooses.
const UNCHECKED: &str = "tools/cli/src/operate/";
const PARSERS: [&str; 5] = ["from_str", "from_slice", "from_reader", "from_value", "Deserializer"];
/// `Params` is a map of values.
const TREES: [&str; 3] = ["Value", "Map", "Params"];
const RULE: &str = "parse into `model::json::Json` or a struct: a `Value` can overflow the stack";
const RAW_VALUES: [&str; 2] = ["RawValue", "to_raw_value"];
const RAW_RULE: &str = "use `model::json::Json` or `JsonBuf`: a `RawValue` refuses some objects";

pub(super) fn check(file: &File, source: &Source, findings: &mut Findings) {
    let path = file.path.as_str();
    let is_checked = CHECKED.iter().any(|folder| path.starts_with(folder));
    if !is_checked || path.starts_with(UNCHECKED) || is_test(path) {
        return;
    }

    let names_raw_value = |line: &String| words(line).any(|word| RAW_VALUES.contains(&word));
    if let Some(index) = source.code.iter().position(names_raw_value) {
        findings.add(file, index + 1, RAW_RULE);
    }

    let parses = source.code.iter().any(|line| calls_parser(line));
    let mut is_derived = false;
    for (index, line) in source.code.iter().enumerate() {
        is_derived |= line.contains("derive(") && words(line).any(|word| word == "Deserialize");
        if names_tree(line) && (parses || is_derived || line.contains(".parse::<")) {
            findings.add(file, index + 1, RULE);
            return;
        }
        // An item ends with a brace in the first column, or with a semicolon.
        is_derived &= !line.starts_with('}') && !line.ends_with(';');
    }
}

fn calls_parser(line: &str) -> bool {
    line.contains("serde_json::") && words(line).any(|word| PARSERS.contains(&word))
        || line.contains("::deserialize(") && names_tree(line)
}

/// `Self::Value` and `type Value` belong to serde's visitors.
fn names_tree(line: &str) -> bool {
    let line = line.replace("Self::Value", "").replace("type Value", "");
    words(&line).any(|word| TREES.contains(&word))
}
