//! Writes a context's window as the response to a request: the messages to show to a model, in
//! full.

mod tools;

#[cfg(test)]
mod tests;

use http::Problem;
use model::context::{Compacted, MessagePlace, ViewEntry, WindowView};
use model::error::{Code, Refusal};
use sessions::events_page::Pacer;
use tools::{Calls, Shown};

use crate::contexts::log::{MessageLog, Stored};
use crate::contexts::settings::{ratio, trigger};

/// The error for a read that requires another version.
pub(super) fn changed(version: u64) -> Problem {
    Problem::Refused(Box::new(Refusal {
        message: format!("Context version changed (found {version})").into(),
        current_version: Some(version),
        ..Code::Conflict.into()
    }))
}

/// Writes a window. If the request has a token budget of its own, only the newest messages that fit
/// into it are included. Tool results are left out if their calls are not included.
///
/// # Errors
/// Those of reading the messages.
pub(super) async fn write(
    view: WindowView,
    budget: Option<u64>,
    log: &MessageLog<'_>,
) -> Result<String, Problem> {
    let WindowView { version, tokens, trigger_ratio, trigger: own_trigger, compacted, entries } =
        view;
    let (entries, limit) = match budget {
        None => (&entries[..], own_trigger),
        Some(budget) => {
            let limit = ratio(&trigger_ratio).map_or(budget, |ratio| trigger(budget, ratio));
            (newest(&entries, budget), limit)
        }
    };
    let places: Vec<u64> = entries
        .iter()
        .filter_map(|entry| match &entry.place {
            MessagePlace::Logged(seq) => Some(seq.0),
            MessagePlace::Replaced(_) => None,
        })
        .collect();
    let logged = log.at(&places).await?;
    let mut logged = logged.iter();
    let mut out = String::from("{\"messages\":[");
    let mut calls = Calls::default();
    let mut shown = Vec::new();
    let mut pacer = Pacer::default();
    for entry in entries {
        let before = out.len();
        if !shown.is_empty() {
            out.push(',');
        }
        let begin = out.len();
        match &entry.place {
            MessagePlace::Replaced(replaced) => out.push_str(&replaced.json),
            MessagePlace::Logged(_) => {
                let event = logged.next().ok_or(Code::EventGapDetected)?;
                Stored::read(event.seq, &event.json)?.write(&mut out);
            }
        }
        match calls.next(&out[begin..]) {
            Shown::All => shown.push(entry),
            Shown::Some(message) => {
                out.truncate(begin);
                out.push_str(&message);
                shown.push(entry);
            }
            Shown::Nothing => out.truncate(before),
        }
        pacer.count(out.len() - before).await;
    }
    let used: u64 = shown.iter().map(|entry| u64::from(entry.tokens)).sum();
    out.push_str(&format!(
        "],\"version\":{version},\"token_count\":{used},\"used_tokens\":{used},\"metadata\":{},\
         \"needs_compaction\":{},\"segments\":[{}]}}",
        metadata(compacted),
        limit < tokens,
        segments(&shown).join(",")
    ));
    Ok(out)
}

/// The newest entries that fit into a budget together.
fn newest(entries: &[ViewEntry], budget: u64) -> &[ViewEntry] {
    let (mut begin, mut used) = (entries.len(), 0);
    for (place, entry) in entries.iter().enumerate().rev() {
        let more = used + u64::from(entry.tokens);
        if budget < more {
            break;
        }
        (begin, used) = (place, more);
    }
    &entries[begin..]
}

/// The effect of the policy that compacted the window last.
fn metadata(compacted: Option<Compacted>) -> String {
    match compacted {
        None => "{}".to_owned(),
        Some(Compacted { limit, skipped: None }) => {
            format!("{{\"strategy\":\"last_n\",\"limit\":{limit}}}")
        }
        Some(Compacted { limit, skipped: Some(skipped) }) => {
            format!("{{\"strategy\":\"last_n\",\"limit\":{limit},\"skipped_parts\":{skipped}}}")
        }
    }
}

/// Ranges of messages that are consecutive in the log, and of those that a client has put into the
/// window.
fn segments(entries: &[&ViewEntry]) -> Vec<String> {
    let is_one_run = |one: &&ViewEntry, next: &&ViewEntry| match (&one.place, &next.place) {
        (MessagePlace::Logged(seq), MessagePlace::Logged(next)) => seq.next() == *next,
        (MessagePlace::Replaced(_), MessagePlace::Replaced(_)) => true,
        (MessagePlace::Logged(_), MessagePlace::Replaced(_))
        | (MessagePlace::Replaced(_), MessagePlace::Logged(_)) => false,
    };
    let seq = |entry: &&ViewEntry| match &entry.place {
        MessagePlace::Logged(seq) => Some(seq.0),
        MessagePlace::Replaced(replaced) => replaced.seq,
    };
    let segment = |run: &[&ViewEntry]| {
        let kind = match run[0].place {
            MessagePlace::Logged(_) => "live",
            MessagePlace::Replaced(_) => "summary",
        };
        let show = |seq: Option<u64>| seq.map_or_else(|| "null".to_owned(), |seq| seq.to_string());
        let seqs = || run.iter().filter_map(seq);
        let (from, to) = (show(seqs().min()), show(seqs().max()));
        format!("{{\"type\":\"{kind}\",\"from_seq\":{from},\"to_seq\":{to}}}")
    };
    entries.chunk_by(is_one_run).map(segment).collect()
}
