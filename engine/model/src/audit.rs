//! The classes of audit lines. Each has its own room in the log's queue, so that a flood of one
//! class displaces no line of another.

/// The beginning of the log target of all audit lines, and of the notices about dropped ones.
pub const TARGET: &str = "audit";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditClass {
    /// A deletion, an issued token or an operator's command that was carried out, or may have been.
    Change,
    Read,
    /// A refused request of a known caller.
    Refusal,
    /// A request without valid credentials. Any host that reaches the port can cause these.
    Unauthenticated,
}

impl AuditClass {
    pub const ALL: [AuditClass; 4] =
        [AuditClass::Change, AuditClass::Read, AuditClass::Refusal, AuditClass::Unauthenticated];

    /// The log target of its lines.
    pub const fn target(self) -> &'static str {
        match self {
            AuditClass::Change => "audit::change",
            AuditClass::Read => "audit::read",
            AuditClass::Refusal => "audit::refusal",
            AuditClass::Unauthenticated => "audit::unauthenticated",
        }
    }

    /// Its name in metrics and notices.
    pub fn name(self) -> &'static str {
        &self.target()[TARGET.len() + "::".len()..]
    }
}
