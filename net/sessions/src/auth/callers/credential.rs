//! Names the token behind something that outlives a request: a user's token, a webhook or a lease.

use model::ids::Micros;
use model::intent::CallerName;
use model::json::Json;
use serde_json::{Value, json};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    pub name: CallerName,
    /// When the backend token was issued; 0 if that is unknown, so that every revocation covers it.
    /// `None` for other kinds of token, which no revocation covers.
    pub issued_at: Option<Micros>,
}

impl Credential {
    pub fn to_json(&self) -> Value {
        let mut object = self.name.to_json();
        object["iat_us"] = json!(self.issued_at.map(|at| at.0));
        object
    }

    /// Also reads the plain name that 0.4.0 wrote.
    pub fn from_json(object: Json<'_>) -> Option<Credential> {
        let issued_at = object.get("iat_us").map_or(Some(0), Json::as_u64).map(Micros);
        Some(Credential { name: CallerName::from_json(object)?, issued_at })
    }
}
