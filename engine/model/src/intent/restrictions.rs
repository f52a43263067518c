//! Suspensions and revocations. Each order carries its time, so the copies in a backup, an archive
//! and a running cluster can be merged in any order.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::CallerName;
use crate::ids::Micros;
use crate::json::Json;
use crate::limits::SUSPENSIONS_MAX;

/// The orders about callers that are in force.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Restrictions {
    suspended: BTreeMap<CallerName, Micros>,
    /// The newest resumptions. Without them, an older copy would suspend a caller again.
    resumed: BTreeMap<CallerName, Micros>,
    revoked: BTreeMap<CallerName, Micros>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallerOrder {
    pub action: CallerAction,
    pub name: CallerName,
    /// When it was given; 0 if 0.4.0 recorded it. A revocation covers the tokens before this time.
    pub at: Micros,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerAction {
    Suspend,
    Resume,
    Revoke,
}

/// The names of the lists in the JSON form.
const LISTS: [(&str, CallerAction); 3] = [
    ("suspended", CallerAction::Suspend),
    ("resumed", CallerAction::Resume),
    ("revoked", CallerAction::Revoke),
];

impl Restrictions {
    pub fn is_empty(&self) -> bool {
        self.orders().next().is_none()
    }

    /// The callers with one kind of order, each with that order's time.
    pub fn callers(&self, action: CallerAction) -> &BTreeMap<CallerName, Micros> {
        match action {
            CallerAction::Suspend => &self.suspended,
            CallerAction::Resume => &self.resumed,
            CallerAction::Revoke => &self.revoked,
        }
    }

    pub fn orders(&self) -> impl Iterator<Item = CallerOrder> {
        LISTS.into_iter().flat_map(move |(_, action)| self.orders_of(action))
    }

    /// The time of the order that a new one would replace.
    pub fn latest(&self, action: CallerAction, name: &CallerName) -> Option<Micros> {
        match action {
            CallerAction::Suspend | CallerAction::Resume => {
                self.suspended.get(name).or(self.resumed.get(name)).copied()
            }
            CallerAction::Revoke => self.revoked.get(name).copied(),
        }
    }

    /// Whether an order of another copy is newer than what this copy has.
    pub fn lacks(&self, order: &CallerOrder) -> bool {
        self.latest(order.action, &order.name) < Some(order.at)
    }

    /// Applies an order whatever its time: within a cluster, the log decides and no clock does.
    pub fn apply(&mut self, CallerOrder { action, name, at }: CallerOrder) {
        let at = at.max(self.latest(action, &name).unwrap_or_default());
        match action {
            CallerAction::Suspend => {
                self.resumed.remove(&name);
                self.suspended.insert(name, at);
            }
            CallerAction::Resume => {
                self.suspended.remove(&name);
                self.resumed.insert(name, at);
                if SUSPENSIONS_MAX < self.resumed.len() {
                    let oldest = self.resumed.iter().min_by_key(|(_, at)| **at);
                    let oldest = oldest.expect("the map is full").0.clone();
                    self.resumed.remove(&oldest);
                }
            }
            CallerAction::Revoke => {
                self.revoked.insert(name, at);
            }
        }
    }

    /// Takes the newer orders of another copy.
    pub fn merge(&mut self, orders: impl Iterator<Item = CallerOrder>) {
        for order in orders {
            if self.lacks(&order) {
                self.apply(order);
            }
        }
    }

    pub fn to_json(&self) -> Value {
        let mut object = json!({});
        self.write_into(&mut object);
        object
    }

    /// Reads the lists of an object; `None` if one is invalid. An absent list is empty.
    pub fn from_json(object: Json<'_>) -> Option<Restrictions> {
        let (object, mut restrictions) = (object.as_object()?, Restrictions::default());
        for (name, action) in LISTS {
            let Some(list) = object.get(name) else { continue };
            for item in list.as_array()? {
                restrictions.apply(CallerOrder::from_json(action, item)?);
            }
        }
        Some(restrictions)
    }

    pub(super) fn write_into(&self, object: &mut Value) {
        for (name, action) in LISTS {
            object[name] = self.orders_of(action).map(|order| order.to_json()).collect();
        }
    }

    fn orders_of(&self, action: CallerAction) -> impl Iterator<Item = CallerOrder> {
        let callers = self.callers(action).iter();
        callers.map(move |(name, at)| CallerOrder { action, name: name.clone(), at: *at })
    }
}

impl CallerOrder {
    /// Omits the action.
    pub fn to_json(&self) -> Value {
        let mut object = self.name.to_json();
        object["at"] = self.at.to_string().into();
        object
    }

    pub fn from_json(action: CallerAction, object: Json<'_>) -> Option<CallerOrder> {
        let at = match object.get("at") {
            None if action != CallerAction::Revoke => Micros(0),
            at => at?.as_str()?.parse().ok()?,
        };
        Some(CallerOrder { action, name: CallerName::from_json(object)?, at })
    }
}
