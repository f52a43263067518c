//! A record as the value in a table.
//!
//! ```text
//!  frame (unarchived u16 | extents that its flush has written) | session frame | deletion frames
//! ```

use model::ids::SessionId;

use crate::base::codec::{Put, Take, put_frame};
use crate::state::encoding::{Contents, put_extents, take_contents, take_extents, take_flag};
use crate::state::ending::deletions::{Key, Record};
use crate::state::session::{Extent, Session};
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, Tables, Unread};

#[derive(Debug)]
pub(crate) struct StoredRecord {
    pub(crate) session: Option<Session>,
    pub(crate) receipts: Vec<(Key, Record)>,
}

/// Appends a value. `frames` are those of the session and the receipts.
pub(crate) fn put_record(out: &mut Vec<u8>, is_unarchived: bool, new: &[Extent], frames: &[u8]) {
    put_frame(out, |out| {
        out.put_u16(u16::from(is_unarchived));
        put_extents(out, new);
    });
    out.put(frames);
}

impl StoredRecord {
    /// `None` if the value is damaged, or belongs to another id.
    pub(crate) fn decode(id: &SessionId, value: &[u8]) -> Option<StoredRecord> {
        let (mut frames, mut contents) = (Take(value), Contents::default());
        let mut head = Take(frames.frame()?);
        let is_whole = take_contents(frames.0, &mut contents)? == frames.0.len();
        let is_own = contents.sessions.iter().all(|(found, _)| found == id)
            && contents.deletions.iter().all(|((_, found, _), _)| found == id);
        let mut session = contents.sessions.pop().map(|(_, session)| session);
        if let Some(session) = &mut session {
            session.is_filed_unarchived = take_flag(&mut head)?;
            take_extents(&mut head, session)?;
        }
        (is_whole && is_own).then_some(StoredRecord { session, receipts: contents.deletions })
    }
}

/// Visits the sessions in a range of records, without keeping them in memory. The source must not
/// leave reads pending.
pub(crate) fn visit_sessions(
    tables: &Tables,
    source: &mut dyn PageSource,
    range: KeyRange,
    mut visit: impl FnMut(SessionId, Session),
) -> Result<(), Unread> {
    let mut rest = Some(range);
    while let Some(range) = rest {
        let part = tables.keys(source, &range, usize::MAX)?;
        for key in part.items {
            let id = keys::id_of(&key);
            let record = tables.get(source, &key, |value| StoredRecord::decode(&id, value))?;
            if let Some(session) = record.and_then(|it| it.session) {
                visit(id, session);
            }
        }
        rest = part.next.map(|start| KeyRange { start, ..range });
    }
    Ok(())
}
