//! A tenant or a principal, as operators name them.

use std::fmt;

use serde_json::{Value, json};

use crate::command::Principal;
use crate::json::Json;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallerName {
    pub tenant_id: Box<str>,
    /// `TYPE:ID`; `None` for the whole tenant.
    pub principal: Option<Box<str>>,
}

impl CallerName {
    /// The name of a principal, and that of its tenant.
    pub fn of(Principal { tenant_id, id, kind }: &Principal) -> [CallerName; 2] {
        [Some(format!("{kind}:{id}").into()), None]
            .map(|principal| CallerName { tenant_id: tenant_id.clone(), principal })
    }

    pub fn service(tenant_id: &str, id: &str) -> CallerName {
        let principal = Some(format!("{}:{id}", Principal::SERVICE).into());
        CallerName { tenant_id: tenant_id.into(), principal }
    }

    pub fn to_json(&self) -> Value {
        json!({"tenant_id": self.tenant_id, "principal": self.principal})
    }

    pub fn from_json(object: Json<'_>) -> Option<CallerName> {
        let text = |name| object.member(name).as_str().map(Box::from);
        Some(CallerName { tenant_id: text("tenant_id")?, principal: text("principal") })
    }
}

/// Users choose their names, so control characters are escaped.
impl fmt::Display for CallerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(principal) = &self.principal {
            write!(f, "{} of ", principal.escape_debug())?;
        }
        write!(f, "tenant {}", self.tenant_id.escape_debug())
    }
}
