//! Tests which tool results a window shows.

use super::tools::{Calls, Shown};

const TEXT: &str = r#"{"type":"text","text":"so"}"#;

fn message(seq: u64, role: &str, parts: &[&str], metadata: &str) -> String {
    let parts = parts.join(",");
    format!(r#"{{"seq":{seq},"role":"{role}","parts":[{parts}],"metadata":{metadata}}}"#)
}

/// Checks that a result is shown after its call, and neither without it nor after another call.
fn check(call: &str, result: &str) {
    let result = message(7, "user", &[result], "{}");
    let mut calls = Calls::default();
    assert_eq!(calls.next(&result), Shown::Nothing, "{result}");
    assert_eq!(calls.next(&message(5, "assistant", &[TEXT], "{}")), Shown::All);
    assert_eq!(calls.next(&result), Shown::Nothing, "{result}");
    let other = call.replace("c1", "c2");
    if other != call {
        assert_eq!(calls.next(&message(5, "assistant", &[&other], "{}")), Shown::All);
        assert_eq!(calls.next(&result), Shown::Nothing, "{result}");
    }
    assert_eq!(calls.next(&message(6, "assistant", &[TEXT, call], "{}")), Shown::All, "{call}");
    assert_eq!(calls.next(&result), Shown::All, "{result}");
}

#[test]
fn results_are_shown_after_their_calls() {
    for (call, result) in [
        (r#"{"type":"tool_call","name":"a"}"#, r#"{"type":"tool_result","name":"a","text":"5"}"#),
        (r#"{"type":"tool_call","id":"c1"}"#, r#"{"type":"tool_result","id":"r","call_id":"c1"}"#),
        (
            r#"{"type":"tool-call","toolCallId":"c1"}"#,
            r#"{"type":"tool-result","toolCallId":"c1"}"#,
        ),
        (
            r#"{"type":"tool_use","id":"c1"}"#,
            r#"{"type":"tool_result","tool_use_id":"c1","content":[]}"#,
        ),
        (
            r#"{"type":"server_tool_use","id":"c1"}"#,
            r#"{"type":"web_search_tool_result","tool_use_id":"c1"}"#,
        ),
        (
            r#"{"type":"function_call","id":"f","call_id":"c1"}"#,
            r#"{"type":"function_call_output","call_id":"c1"}"#,
        ),
        (
            r#"{"type":"computer_call","call_id":"c1"}"#,
            r#"{"type":"computer_call_output","call_id":"c1"}"#,
        ),
        (
            r#"{"type":"tool-input-available","toolCallId":"c1"}"#,
            r#"{"type":"tool-output-error","toolCallId":"c1"}"#,
        ),
        (
            r#"{"type":"TOOL_CALL_START","toolCallId":"c1"}"#,
            r#"{"type":"TOOL_CALL_RESULT","toolCallId":"c1"}"#,
        ),
        (
            r#"{"type":"tool-approval-request","approvalId":"c1","toolCallId":"x"}"#,
            r#"{"type":"tool-approval-response","approvalId":"c1","approved":true}"#,
        ),
        (r#"{"functionCall":{"name":"a"}}"#, r#"{"functionResponse":{"name":"a","response":{}}}"#),
        (r#"{"toolUse":{"toolUseId":"c1"}}"#, r#"{"toolResult":{"toolUseId":"c1","content":[]}}"#),
        (
            r#"{"tool_calls":[{"id":"b"},{"id":"c1"}]}"#,
            r#"{"type":"tool_result","tool_call_id":"c1"}"#,
        ),
    ] {
        check(call, result);
    }
}

/// If a message of the role `tool` has no other marks, its position decides.
#[test]
fn messages_of_tools_are_results() {
    let with = |id: &str| format!(r#"{{"tool_call_id":"{id}"}}"#);
    let mut calls = Calls::default();
    assert_eq!(calls.next(&message(4, "tool", &[TEXT], "{}")), Shown::Nothing, "it was cut off");
    assert_eq!(calls.next(&message(5, "tool", &[TEXT], &with("c0"))), Shown::Nothing);
    let made = message(6, "assistant", &[TEXT], r#"{"tool_calls":[{"id":"c1"}]}"#);
    assert_eq!(calls.next(&made), Shown::All);
    assert_eq!(calls.next(&message(7, "tool", &[TEXT], &with("c1"))), Shown::All);
    assert_eq!(calls.next(&message(8, "tool", &[TEXT], &with("c0"))), Shown::Nothing);
    assert_eq!(calls.next(&message(9, "tool", &[TEXT], "{}")), Shown::All);
    assert_eq!(Calls::default().next(&message(1, "tool", &[TEXT], "{}")), Shown::All);
}

#[test]
fn other_parts_are_shown() {
    let result = r#"{"type":"tool_result","tool_use_id":"c1"}"#;
    let (mixed, rest) = ([result, TEXT], message(3, "user", &[TEXT], "{}"));
    assert_eq!(Calls::default().next(&message(3, "user", &mixed, "{}")), Shown::Some(rest));
    for part in [
        r#"{"type":"tool-getResult","toolCallId":"c1","state":"output-available","output":5}"#,
        r#"{"type":"tool-invocation","toolInvocation":{"toolCallId":"c1","state":"result"}}"#,
        r#"{"type":"search_result","source":"a","content":[]}"#,
        r#"{"type":"output_text","text":"functions return results"}"#,
        r#"{"text":"no type"}"#,
    ] {
        assert_eq!(Calls::default().next(&message(3, "user", &[part], "{}")), Shown::All, "{part}");
    }
    assert_eq!(Calls::default().next(&message(3, "user", &[], "{}")), Shown::All);
}

#[test]
fn parts_of_a_tool_without_ids_have_those_of_its_metadata() {
    let metadata = r#"{"tool_call_id":"c2","tool_call_id":"c1"}"#;
    let of_tool = |parts: &[&str]| message(7, "tool", parts, metadata);

    for call in [r#"{"type":"tool_call"}"#, r#"{"type":"tool_call","id":"c1"}"#] {
        let mut calls = Calls::default();
        assert_eq!(calls.next(&of_tool(&[TEXT, call, TEXT])), Shown::Some(of_tool(&[call, TEXT])));
        assert_eq!(calls.next(&of_tool(&[TEXT])), Shown::All);
    }

    let other = r#"{"type":"tool_call","id":"c2"}"#;
    assert_eq!(Calls::default().next(&of_tool(&[other, TEXT])), Shown::Some(of_tool(&[other])));
}
