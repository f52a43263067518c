//! What only commands ask of an archive in a bucket.

use model::ids::SessionId;

use super::Objects;
use crate::bucket::Bucket;
use crate::error::ArchiveResult;
use crate::identity::{self, Label, conditions};
use crate::store::{Administer, Capabilities, Layout, Repacking};

impl<B: Bucket> Administer for Objects<B> {
    async fn describe(&self) -> ArchiveResult<(Layout, Capabilities)> {
        let layout = self.layout().await?;
        Ok((layout, layout.capabilities(self.identity.has_conditional_writes())))
    }

    async fn discover_conditions(&self) -> ArchiveResult<()> {
        // Only a store at a location can have forms of its own.
        if self.bucket.place().is_some() {
            conditions::discover(self.bucket()).await?;
        }
        Ok(())
    }

    async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        self.v1.verify(session).await
    }

    async fn repack(&self, session: &SessionId) -> ArchiveResult<u64> {
        self.convert_session(session).await
    }

    async fn finish_repacking(&self) -> ArchiveResult<Repacking> {
        if self.v1.has_sessions().await? {
            return Ok(Repacking::Unfinished);
        }
        let finished = async |label: Label| {
            let is_mixed = label.layout == Layout::Mixed;
            Ok(is_mixed.then_some(Label { layout: Layout::Packed, ..label }))
        };
        identity::change(self.bucket(), finished).await?;
        Ok(Repacking::Finished)
    }
}
