//! A digest of a group's state, by which tests compare replicas.

use std::collections::BTreeMap;

use model::ids::{GroupId, SessionId};
use raft::Index;

use crate::shard::Shard;
use crate::state::encoding::put_session;
use crate::state::residency::stored_record::visit_sessions;
use crate::state::session::Session;
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, Unread};

impl Shard {
    /// See [`Shard::digest`].
    pub(crate) fn digest_from(
        &self,
        group: GroupId,
        source: &mut dyn PageSource,
    ) -> Result<(Index, u64), Unread> {
        let (machine, mut frames) = (&self.machine, BTreeMap::new());
        let mut add = |id: &SessionId, session: &Session| {
            put_session(frames.entry(id.clone()).or_default(), id.as_str(), session, &[]);
        };
        let sessions = &machine.sessions;
        for slot in machine.of_group(group).filter(|slot| !sessions.is_gone(*slot)) {
            add(sessions.id(slot), sessions.get(slot));
        }
        let placement = self.options.placement;
        let range = KeyRange::records(placement, machine.splits.range(group));
        visit_sessions(&machine.residency.tables, source, range, |id, mut session| {
            session.group = machine.group_of_receipts(&id);
            if session.group == group
                && !machine.is_loaded(&id, &keys::record(placement, id.as_str()))
            {
                add(&id, &session);
            }
        })?;
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = frames.values().flatten().fold(0xcbf2_9ce4_8422_2325, mix);
        Ok((self.groups[self.slot_of(group)].applied().index, hash))
    }
}
