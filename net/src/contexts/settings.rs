//! Parses the settings of a context or a conversation: budget, trigger, policy and metadata.

use std::borrow::Cow;

use http::Problem;
use model::context::{Config, Kind, Policy, Put, SkipParts};
use model::error::Code;
use model::limits::{PART_TYPE_BYTES_MAX, PART_TYPES_MAX};
use sessions::json::{Fields, is_object, string};

use crate::contexts::fields::{compact, elements, whole};
use crate::contexts::message::refuse;

const RATIO_DEFAULT: &str = "0.7";
const LIMIT_DEFAULT: u32 = 200;
const POLICY_DEFAULT: &str = r#"{"strategy":"last_n","config":{"limit":200}}"#;
/// The types of parts that `skip_parts` drops by default: tool calls, their results, and reasoning.
const SKIPPED_DEFAULT: [&str; 2] = ["tool", "reasoning"];

/// # Errors
/// `InvalidContextConfig`, `InvalidMetadata`, or `InvalidJson`.
pub(super) fn put(kind: Kind, fields: &Fields<'_>) -> Result<Put, Problem> {
    let config = match kind {
        Kind::Context => Some(config(fields)?),
        Kind::Conversation => None,
    };
    let tombstoned = kind == Kind::Context && fields.get("status") == Some("\"tombstoned\"");
    let metadata = match fields.get("metadata") {
        None | Some("false") => "{}",
        Some(json) => metadata(json)?,
    };
    Ok(Put { config, metadata: metadata.into(), tombstoned })
}

/// Validates metadata.
///
/// # Errors
/// `InvalidMetadata`, or `InvalidJson`.
pub(super) fn metadata(json: &str) -> Result<&str, Problem> {
    if !is_object(json) {
        return Err(refuse(Code::InvalidMetadata, "metadata must be an object"));
    }
    compact(json)?;
    Ok(json)
}

fn invalid(why: impl Into<Cow<'static, str>>) -> Problem {
    refuse(Code::InvalidContextConfig, why)
}

fn config(fields: &Fields<'_>) -> Result<Config, Problem> {
    let budget = fields.get("token_budget").filter(|text| !text.starts_with('"')).and_then(whole);
    let token_budget = budget
        .filter(|budget| 0 < *budget)
        .ok_or_else(|| invalid("token_budget must be a whole number above zero"))?;
    let trigger_ratio = match fields.get("trigger_ratio") {
        None | Some("false") => RATIO_DEFAULT,
        Some(text) => text,
    };
    let ratio = ratio(trigger_ratio)
        .ok_or_else(|| invalid("trigger_ratio must be a number above 0 and at most 1"))?;
    let json = fields.get("policy");
    let given = json.map(policy).transpose()?.flatten().zip(json);
    let (policy, policy_json) = given.unwrap_or((Policy::LastN(LIMIT_DEFAULT), POLICY_DEFAULT));
    Ok(Config {
        token_budget,
        trigger_ratio: trigger_ratio.into(),
        trigger: trigger(token_budget, ratio),
        policy,
        policy_json: policy_json.into(),
    })
}

pub(super) fn ratio(text: &str) -> Option<f64> {
    let ratio = text.parse::<f64>().ok().filter(|_| !text.starts_with('"'))?;
    (0.0 < ratio && ratio <= 1.0).then_some(ratio)
}

/// The most tokens that a window may have before it needs compaction.
pub(super) fn trigger(token_budget: u64, ratio: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "the product is at least 0, and a fraction of a token does not count"
    )]
    let trigger = (token_budget as f64 * ratio) as u64;
    trigger
}

/// Parses a policy; `None` if it is an empty object.
fn policy(json: &str) -> Result<Option<Policy>, Problem> {
    let fields = Fields::of(json)?.ok_or_else(|| invalid("policy must be an object"))?;
    if fields.is_empty() {
        return Ok(None);
    }
    // It is stored as text, and must be valid text, so that it can be returned later.
    compact(json)?;
    let config = match fields.get("config") {
        None => Fields::default(),
        Some(json) => {
            Fields::of(json)?.ok_or_else(|| invalid("policy.config must be an object"))?
        }
    };
    let limit = match config.get("limit") {
        None => LIMIT_DEFAULT,
        Some(text) => {
            let limit = Some(text).filter(|text| !text.starts_with('"')).and_then(whole);
            let limit = limit
                .filter(|limit| 0 < *limit)
                .ok_or_else(|| invalid("policy.config.limit must be a whole number above zero"))?;
            u32::try_from(limit).unwrap_or(u32::MAX)
        }
    };
    match fields.text("strategy")?.as_deref() {
        Some("last_n") => Ok(Some(Policy::LastN(limit))),
        Some("manual") => Ok(Some(Policy::Manual)),
        Some("skip_parts") => {
            let prefixes = prefixes(&config)?;
            Ok(Some(Policy::SkipParts(SkipParts { limit, prefixes })))
        }
        Some(_) | None => Err(invalid("policy.strategy must be last_n, skip_parts or manual")),
    }
}

fn prefixes(config: &Fields<'_>) -> Result<Vec<Box<str>>, Problem> {
    let Some(json) = config.get("skip_kinds").or_else(|| config.get("skip_types")) else {
        return Ok(SKIPPED_DEFAULT.map(Box::from).to_vec());
    };
    let refuse = || {
        invalid(format!(
            "policy.config.skip_kinds must be a list of at most {PART_TYPES_MAX} strings of at most \
             {PART_TYPE_BYTES_MAX} bytes"
        ))
    };
    let each = elements(json).filter(|each| each.len() <= PART_TYPES_MAX).ok_or_else(refuse)?;
    let mut prefixes = Vec::with_capacity(each.len());
    for text in each {
        let prefix = string(text)?.filter(|prefix| prefix.len() <= PART_TYPE_BYTES_MAX);
        prefixes.push(prefix.ok_or_else(refuse)?.into());
    }
    Ok(prefixes)
}
