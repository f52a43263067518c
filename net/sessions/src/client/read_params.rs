//! The parameters of a read, as a replica gets them. The code that parses a parameter also records
//! it, so no second list of names can omit one.

use std::cell::RefCell;
use std::collections::BTreeMap;

use http::params::Lookup;
use http::{Params, Problem};
use model::error::Code;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::delegated::DECLINED;

/// The parameters that a parser has read from a client's request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ReadParams(BTreeMap<String, String>);

/// Parameters that note which of them are read.
#[derive(Debug)]
struct Recorder<'a> {
    given: &'a Params,
    read: RefCell<BTreeMap<&'a str, &'a Value>>,
}

impl ReadParams {
    /// Parses a client's parameters, and keeps those that `parse` has read. Others are ignored.
    ///
    /// # Errors
    /// That of `parse`, or `InvalidParameter` if it has accepted a value that is not a text.
    pub fn record<T>(
        given: &Params,
        parse: impl FnOnce(&dyn Lookup) -> Result<T, Problem>,
    ) -> Result<(T, ReadParams), Problem> {
        let recorder = Recorder { given, read: RefCell::default() };
        let parsed = parse(&recorder)?;

        let mut texts = BTreeMap::new();
        for (name, value) in recorder.read.into_inner() {
            let wrong =
                || Problem::field(Code::InvalidParameter, name, Some(&value.to_string()), "a text");
            texts.insert(name.to_owned(), value.as_str().ok_or_else(wrong)?.to_owned());
        }
        Ok((parsed, ReadParams(texts)))
    }

    /// Parses them again, possibly on another node.
    ///
    /// # Errors
    /// [`DECLINED`] if `parse` refuses a value or leaves a name unread. The node that recorded
    /// them may know a filter that this one would skip.
    pub fn replay<T>(
        &self,
        parse: impl FnOnce(&dyn Lookup) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let entries = self.0.iter().map(|(name, text)| (name.clone(), Value::from(text.as_str())));
        let given: Params = entries.collect();
        let recorder = Recorder { given: &given, read: RefCell::default() };
        match parse(&recorder) {
            Ok(parsed) if recorder.read.borrow().len() == given.len() => Ok(parsed),
            Ok(_) | Err(_) => Err(DECLINED.into()),
        }
    }
}

impl Lookup for Recorder<'_> {
    fn lookup(&self, name: &str) -> Option<&Value> {
        let (name, value) = self.given.get_key_value(name)?;
        self.read.borrow_mut().insert(name, value);
        Some(value)
    }
}
