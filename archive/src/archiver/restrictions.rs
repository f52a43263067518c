//! Reads an archive's revocations and suspensions for a node that starts on a copy.

use model::intent::{Restrictions, restriction_copies};
use model::json::Json;
use objects::store::{ArchiveError, ArchiveResult, Malformed};

use super::Worker;
use crate::browse::Reader;

/// The orders of all clusters that have used an archive.
#[derive(Debug, Default)]
pub struct ArchivedRestrictions {
    pub restrictions: Restrictions,
    /// Why some orders may be missing for good.
    pub damage: Option<String>,
}

impl ArchivedRestrictions {
    /// # Errors
    /// If the archive is unavailable.
    pub async fn read(worker: &Worker) -> ArchiveResult<ArchivedRestrictions> {
        let reader = Reader::new(worker.store());
        let mut all = ArchivedRestrictions::default();
        for id in restriction_copies() {
            let copy = match Box::pin(reader.row(&id)).await {
                Ok(None) => continue,
                Ok(Some((row, _))) => parse(&row.metadata),
                Err(ArchiveError::BadData(why)) => Err(why.into()),
                Err(error) => return Err(error),
            };
            match copy {
                Ok(copy) => all.restrictions.merge(copy.orders()),
                Err(why) => {
                    all.damage = Some(format!(
                        "cannot read the revocations and suspensions in {id}, so repeat them all: \
                         {why}"
                    ));
                }
            }
        }
        Ok(all)
    }
}

fn parse(metadata: &str) -> Result<Restrictions, Malformed> {
    Restrictions::from_json(Json::parse(metadata)?).ok_or_else(|| "they are malformed".into())
}
