//! One set of keys, and the formats in which services send it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use model::json::Json;
use objects::store::Malformed;
use rusoto_credential::StaticProvider;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::s3::response::element;

/// Has no `Debug`, so that it cannot be logged.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::s3) struct Keys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) token: Option<String>,
    pub(super) expires: Option<SystemTime>,
}

impl Keys {
    /// Reads keys from the fields named for id, secret and session token. No error repeats a value.
    ///
    /// # Errors
    /// If id or secret is missing, or a value could not be sent in a header.
    pub(super) fn from_fields<'a>(
        names: [&str; 3],
        field: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Keys, Malformed> {
        let optional = |name: &str| match field(name).map(str::trim) {
            None | Some("") => Ok(None),
            Some(value) if value.contains(char::is_control) => {
                Err(format!("has a control character in {name}"))
            }
            Some(value) => Ok(Some(value.to_owned())),
        };
        let required = |name: &str| optional(name)?.ok_or_else(|| format!("has no {name}"));
        let [id, secret, token] = names;
        let (id, secret, token) = (required(id)?, required(secret)?, optional(token)?);
        Ok(Keys { id, secret, token, expires: None })
    }

    /// Reads a response of STS.
    ///
    /// # Errors
    /// What the response lacks.
    pub(super) fn from_xml(text: &str) -> Result<Keys, Malformed> {
        let field = |name: &str| element(text, name);
        Keys::from_fields(["AccessKeyId", "SecretAccessKey", "SessionToken"], field)?
            .expiring(field("Expiration"))
    }

    /// Reads a response of the service of a container or an instance.
    ///
    /// # Errors
    /// What the response lacks.
    pub(super) fn from_json(text: &str) -> Result<Keys, Malformed> {
        let members = Json::parse(text).map_err(|_| "is not JSON")?.as_object().unwrap_or_default();
        let texts: BTreeMap<_, _> =
            members.into_iter().filter_map(|(name, json)| Some((name, json.as_str()?))).collect();
        let field = |name: &str| texts.get(name).map(|text| &**text);
        Keys::from_fields(["AccessKeyId", "SecretAccessKey", "Token"], field)?
            .expiring(field("Expiration"))
    }

    fn expiring(self, time: Option<&str>) -> Result<Keys, Malformed> {
        let time = time.map(|time| OffsetDateTime::parse(time.trim(), &Rfc3339)).transpose();
        let time = time.map_err(|_| "has an Expiration that is no time of RFC 3339")?;
        Ok(Keys { expires: time.map(SystemTime::from), ..self })
    }

    pub(super) fn has_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= SystemTime::now())
    }

    pub(in crate::s3) fn provider(&self) -> StaticProvider {
        StaticProvider::new(self.id.clone(), self.secret.clone(), self.token.clone(), None)
    }

    /// An error of the store may repeat it. The store is never sent the secret.
    pub(in crate::s3) fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }
}
