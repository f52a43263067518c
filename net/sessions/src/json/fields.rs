//! The fields of any object by name, each as the client's original text.

use std::borrow::Cow;

use http::Problem;
use model::error::Code;
use model::json::scan::{ANY_DEPTH, Scanner, scan};
use model::json::{lossy_text, quoted};

use super::{given, is_object, parse_with, string};

/// The fields of a JSON object, in their order. An unpaired surrogate in a name becomes U+FFFD.
#[derive(Debug, Default)]
pub struct Fields<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Fields<'a> {
    /// Parses a request's body; an empty body has no fields.
    ///
    /// # Errors
    /// `InvalidJson`, with the cause and its position.
    pub fn parse(body: &'a [u8]) -> Result<Fields<'a>, Problem> {
        let mut fields = Fields::default();
        parse_with(body, |scanner| fields.fill(scanner))?;
        Ok(fields)
    }

    /// Parses a field that is known to be valid JSON; `None` if it is not an object.
    ///
    /// # Errors
    /// `InvalidJson` if it is not valid.
    pub fn of(text: &'a str) -> Result<Option<Fields<'a>>, Code> {
        if !is_object(text) {
            return Ok(None);
        }
        let mut fields = Fields::default();
        scan(text, ANY_DEPTH, |scanner| fields.fill(scanner)).ok_or(Code::InvalidJson)?;
        Ok(Some(fields))
    }

    /// Takes the fields of the object that comes next.
    fn fill(&mut self, scanner: &mut Scanner<'a>) -> Option<()> {
        scanner.object(|name, value| lossy_text(name).map(|name| self.0.push((name, value))))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All fields, in their order.
    pub fn each(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.0.iter().map(|(name, text)| (&**name, *text))
    }

    /// The object with another value for one field.
    pub fn with(&self, name: &str, value: &str) -> String {
        let field = |(known, text): (&str, &str)| {
            format!("{}:{}", quoted(known), if known == name { value } else { text })
        };
        format!("{{{}}}", self.each().map(field).collect::<Vec<String>>().join(","))
    }

    /// A field that is present and not `null`. If a name occurs twice, the last field counts.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        let found = self.0.iter().rev().find(|(known, _)| known == name);
        given(found.map(|(_, text)| *text))
    }

    /// Whether a field is present, `null` or not.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }

    /// A field that is a string; `None` if it is missing or of another type.
    ///
    /// # Errors
    /// `InvalidJson` if it contains an unpaired surrogate.
    pub fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, Code> {
        self.get(name).map_or(Ok(None), string)
    }
}
