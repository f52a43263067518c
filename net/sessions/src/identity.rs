//! The principal that a request acts for, and the stamp that each of its events carries.

use std::borrow::Cow;

use http::{Excerpt, Problem};
use model::canonical::canonicalize;
use model::command::Principal;
use model::error::Code;
use model::json::raw_members;
use model::run::RunId;
use serde_json::Value;

use crate::json::{is_empty, is_object, string};

/// The name of the metadata field that holds the stamp.
const STAMP: &str = "starcite_principal";
/// The name of the field that holds the run to which an event belongs.
const RUN: &str = "starcite_run";
/// The name of the field that marks a client's event with a type of the server's.
const CLIENT: &str = "starcite_client";
/// What the names of the server's own fields begin with.
const OWN: &str = "starcite_";

/// A principal, with the JSON texts that every append needs, made once.
#[derive(Debug)]
pub struct Identity {
    /// Whether a token proves it: then the caller cannot act as another principal.
    pub is_proven: bool,
    pub principal: Principal,
    /// `"<kind>:<id>"` as JSON.
    pub actor_json: Box<str>,
    pub tenant_json: Box<str>,
    /// The metadata of an event that has none.
    pub bare_metadata: Box<str>,
    /// Its canonical form, for fingerprints.
    pub bare_metadata_form: Box<str>,
    /// The fields of the stamp: name and JSON.
    stamp: [(&'static str, Box<str>); 4],
}

impl Identity {
    pub fn new(principal: Principal) -> Identity {
        let json = |text: &str| Box::<str>::from(Value::from(text).to_string());
        let actor_json = json(&format!("{}:{}", principal.kind, principal.id));
        let tenant_json = json(&principal.tenant_id);
        let stamp = [
            ("tenant_id", tenant_json.clone()),
            ("actor", actor_json.clone()),
            ("principal_type", json(&principal.kind)),
            ("principal_id", json(&principal.id)),
        ];
        let mut bare = String::from("{");
        write_stamp(&mut bare, &[], &stamp);
        bare.push('}');
        let mut form = Vec::with_capacity(bare.len());
        canonicalize(&bare, &mut form).expect("it was written from strings");
        let form = String::from_utf8(form).expect("the form of a text is text");
        Identity {
            is_proven: false,
            principal,
            actor_json,
            tenant_json,
            bare_metadata: bare.into(),
            bare_metadata_form: form.into(),
            stamp,
        }
    }

    /// A principal whose token was verified.
    pub fn proven(principal: Principal) -> Identity {
        Identity { is_proven: true, ..Identity::new(principal) }
    }

    /// The principal of every request when authentication is off.
    pub(crate) fn service() -> Identity {
        Identity::new(Principal::service())
    }

    /// Tenant, type and id as JSON strings.
    pub(crate) fn principal_json(&self) -> [&str; 3] {
        let [(_, tenant), _, (_, kind), (_, id)] = &self.stamp;
        [tenant, kind, id]
    }

    /// The client's members of stamped metadata, with their last comma. `run` has the run's digits,
    /// if any. `None` if the client has added members to the stamp.
    pub(crate) fn before_stamp<'a>(&self, stamped: &'a str, run: &str) -> Option<&'a str> {
        let mut members = &stamped[1..stamped.len() - 1];
        if !run.is_empty() {
            let member = [run, "\":", RUN, ",\""];
            members = member.into_iter().try_fold(members, str::strip_suffix)?;
        }
        members.strip_suffix(&self.bare_metadata[1..self.bare_metadata.len() - 1])
    }

    /// A client's metadata with the stamp added, and the run to which its event belongs. The
    /// client's own text is kept as it is, unless it has fields with these names: then the stamp's
    /// fields overwrite those in it, and the run replaces what is there.
    ///
    /// # Errors
    /// `InvalidJson` if a name in it contains an unpaired surrogate.
    pub(crate) fn stamped(&self, metadata: &str, run: Option<RunId>) -> Result<String, Problem> {
        let mut out = self.stamped_without(metadata, &[RUN])?;
        if let Some(run) = run {
            out.pop();
            out += &format!(",\"{RUN}\":{run}}}");
        }
        Ok(out)
    }

    /// The same for an event that the server writes about a run. A client must not mark that event
    /// as a client's.
    ///
    /// # Errors
    /// Those of `Identity::stamped`.
    pub fn stamped_about_run(&self, metadata: &str) -> Result<String, Problem> {
        self.stamped_without(metadata, &[RUN, CLIENT])
    }

    fn stamped_without(&self, metadata: &str, reserved: &[&str]) -> Result<String, Problem> {
        let inner = metadata.strip_suffix('}').expect("the text of an object ends in a brace");
        let mut out = String::with_capacity(metadata.len() + self.bare_metadata.len());
        // A name may be written with escapes.
        if !metadata.contains(OWN) && !metadata.contains('\\') {
            out.push_str(inner);
            if !is_empty(metadata) {
                out.push(',');
            }
            out.push_str(&self.bare_metadata[1..]);
            return Ok(out);
        }
        let members = decoded(metadata)?;
        let own = members.iter().rev().find(|(name, _)| name == STAMP).map(|(_, value)| *value);
        let own = match own.filter(|value| is_object(value)) {
            Some(value) => decoded(value)?,
            None => Vec::new(),
        };
        out.push('{');
        let is_kept = |name: &str| name != STAMP && !reserved.contains(&name);
        for (name, value) in members.iter().filter(|(name, _)| is_kept(name)) {
            write_member(&mut out, name, value);
            out.push(',');
        }
        write_stamp(&mut out, &own, &self.stamp);
        out.push('}');
        Ok(out)
    }
}

/// The fields of an object. Their names are written again, so decoding must not change them.
fn decoded(object: &str) -> Result<Vec<(Cow<'_, str>, &str)>, Problem> {
    let mut members = Vec::new();
    for (json, value) in raw_members(object).ok_or(Code::InvalidJson)? {
        let name = string(json).ok().flatten().ok_or_else(|| {
            let name = Excerpt(json);
            let cause = format_args!("the name {name} in `metadata` has half of a surrogate pair");
            Problem::because(Code::InvalidJson, cause)
        })?;
        members.push((name, value));
    }
    Ok(members)
}

/// Writes the stamp as a field: the client's values, overwritten by the true ones.
fn write_stamp(
    out: &mut String,
    own: &[(Cow<'_, str>, &str)],
    stamp: &[(&'static str, Box<str>); 4],
) {
    write_name(out, STAMP);
    out.push('{');
    let is_stamp = |name: &str| stamp.iter().any(|(stamped, _)| *stamped == name);
    for (name, value) in own.iter().filter(|(name, _)| !is_stamp(name)) {
        write_member(out, name, value);
        out.push(',');
    }
    for (at, (name, value)) in stamp.iter().enumerate() {
        if 0 < at {
            out.push(',');
        }
        write_member(out, name, value);
    }
    out.push('}');
}

fn write_member(out: &mut String, name: &str, value: &str) {
    write_name(out, name);
    out.push_str(value);
}

fn write_name(out: &mut String, name: &str) {
    out.push_str(&Value::from(name).to_string());
    out.push(':');
}
