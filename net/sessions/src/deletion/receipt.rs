//! What receipts say of erased text: when it was gone, or what they wait for, and what keeps it.

use bytes::Bytes;
use http::Problem;
use model::cluster::MemberId;
use model::ending::{Deletion, Holder, OldVersions};
use model::ids::{Micros, SessionId};
use model::life::Life;

use super::keeping_forks;
use crate::auth::callers::Pool;
use crate::client::Client;
use crate::render::{self, Erasure};
use crate::shared::Shared;

impl Erasure {
    /// Completes what a shard knows of an erasure with what only the archive's store knows.
    pub fn new(
        shared: &Shared,
        mut erased_at: Option<Micros>,
        mut waiting_for: Vec<String>,
        keepers: impl IntoIterator<Item = SessionId>,
    ) -> Erasure {
        let mut kept_by: Vec<String> = keepers.into_iter().map(|id| id.to_string()).collect();
        match shared.archive.as_ref().map(|archive| archive.old_versions()) {
            None | Some(OldVersions::Removed) => {}
            Some(OldVersions::Kept(archive)) => {
                kept_by.push(render::holder(Holder::Archive(archive), |_| None));
            }
            Some(OldVersions::Unknown) => {
                if erased_at.take().is_some() {
                    waiting_for.push("archive".to_owned());
                }
            }
        }
        Erasure { erased_at, waiting_for, kept_by }
    }
}

/// The receipt of a deletion. `name` knows the names of nodes.
///
/// # Errors
/// If the search for forks fails.
pub async fn of_deletion(
    client: &Client<'_>,
    deletion: &Deletion,
    name: impl Fn(MemberId) -> Option<String>,
) -> Result<Bytes, Problem> {
    let origin = Life { session: deletion.session.clone(), created_at: deletion.created_at };
    let _permit = client.caller.hold(Pool::Lists)?;
    let forks = keeping_forks::find(&client.shared.gateway, origin).await?.forks;
    let forks = forks.into_iter().map(|fork| fork.life.session);
    let waiting_for = deletion.waiting_for.iter().map(|it| render::holder(*it, &name)).collect();
    let erasure = Erasure::new(client.shared, deletion.erased_at, waiting_for, forks);
    Ok(render::deletion(deletion, &erasure))
}
