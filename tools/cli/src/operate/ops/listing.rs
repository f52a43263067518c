//! The nodes that hold data, as text.

use serde_json::Value;

/// A line for each node, one for each group with a preferred leader, and one that shows whether
/// groups are being moved.
pub(crate) fn members(answer: &Value) -> String {
    let list = |key: &str| super::items(&answer[key]);
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let node = |node: &Value| {
        let numbers = ["groups", "leads", "learning", "leaving"];
        let numbers: Vec<String> =
            numbers.iter().map(|key| format!("{key}={}", node[*key])).collect();
        format!(
            "node={} address={}{} status={} data={} {}",
            text(&node["node"]),
            text(&node["address"]),
            node["zone"].as_str().map(|zone| format!(" zone={zone}")).unwrap_or_default(),
            text(&node["status"]),
            node["data"],
            numbers.join(" ")
        )
    };
    let preferred = |preference: &Value| {
        format!(
            "group={} preferred={} leader={}",
            preference["group"],
            text(&preference["node"]),
            text(&preference["leader"])
        )
    };
    let mut lines: Vec<String> = list("members").iter().map(node).collect();
    lines.extend(list("preferred").iter().map(preferred));
    lines.push(format!(
        "settled={} groups_moving={} groups_without_leader={}",
        answer["settled"], answer["groups_moving"], answer["groups_without_leader"]
    ));
    lines.join("\n")
}
