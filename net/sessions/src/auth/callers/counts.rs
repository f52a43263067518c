//! What is counted for a caller.

use std::collections::BTreeMap;

/// Why a caller is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Connections,
    Tails,
    Lists,
    Appends,
    Responses,
    SessionMemory,
    Feeds,
    TenantRate,
    UserRequests,
    UserBytes,
    Suspended,
    Revoked,
}

/// A caller's totals, or their change since a core's last report.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts {
    pub(super) requests: u64,
    pub(super) bytes: u64,
    pub(super) connections: i64,
    pub(super) tails: i64,
    pub(super) lists: i64,
    pub(super) refusals: BTreeMap<Reason, u64>,
}

impl Reason {
    pub(super) fn name(self) -> &'static str {
        match self {
            Reason::Connections => "connections",
            Reason::Tails => "tails",
            Reason::Lists => "lists",
            Reason::Appends => "appends",
            Reason::Responses => "responses",
            Reason::SessionMemory => "session_memory",
            Reason::Feeds => "feeds",
            Reason::TenantRate => "tenant_rate",
            Reason::UserRequests => "user_requests",
            Reason::UserBytes => "user_bytes",
            Reason::Suspended => "suspended",
            Reason::Revoked => "revoked",
        }
    }
}

impl Counts {
    pub(super) fn add(&mut self, more: &Counts) {
        self.requests += more.requests;
        self.bytes += more.bytes;
        self.connections += more.connections;
        self.tails += more.tails;
        self.lists += more.lists;
        for (reason, count) in &more.refusals {
            *self.refusals.entry(*reason).or_default() += count;
        }
    }

    pub(super) fn held(&self) -> i64 {
        self.connections + self.tails + self.lists
    }
}
