//! Which errors of the database a retry can overcome.

use objects::store::ArchiveError;
use tokio_postgres::Error;

/// Classifies an error. Its details may quote rows, so they are left out.
pub(super) fn classify(error: &Error) -> ArchiveError {
    let Some(answer) = error.as_db_error() else {
        let cause = std::error::Error::source(error);
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        return ArchiveError::Transient(format!("PostgreSQL cannot be used: {error}{cause}"));
    };
    let code = answer.code().code();
    let text = format!("PostgreSQL answered {code}: {}", answer.message());
    if code == "42P01" {
        return ArchiveError::Vanished(format!("a table of PostgreSQL ({})", answer.message()));
    }
    // Wrong credentials, an unknown database, missing permissions or columns.
    if ["28", "3D", "42"].iter().any(|class| code.starts_with(class)) {
        return ArchiveError::Permanent(text);
    }
    // A column cannot hold a value. Only this write is affected.
    // SQL_ASCII reports an escape that it cannot convert as a missing feature.
    let is_unconvertible = code == "0A000" && answer.routine() == Some("pg_unicode_to_server");
    if is_unconvertible || ["22", "54"].iter().any(|class| code.starts_with(class)) {
        return ArchiveError::BadData(text);
    }
    ArchiveError::Transient(text)
}
