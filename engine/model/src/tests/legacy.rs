//! Every form of patches and marks is read in today's form.

use crate::command::legacy::{ArchivedMark, MarkArchived};
use crate::command::{Command, Patch, PatchRemoving, TitleChange, decode, owned};
use crate::ending::{LifeMark, MarkLives, mark_archived};
use crate::expiry::Expiry;
use crate::ids::{ArchiveId, SessionId};

#[test]
fn every_form_of_a_patch_reads_as_it_was_sent() {
    let session = SessionId::new("s").unwrap();
    let patch =
        Patch { session, title: TitleChange::Clear, metadata: None, expected_version: None, at: 5 };
    for (expiry, format) in [(None, 1), (Some(None), 3), (Some(Some(Expiry::After(9))), 3)] {
        for (keys, format) in [(Vec::new(), format), (vec![Box::<str>::from("k")], 4)] {
            let command =
                PatchRemoving { patch: patch.clone(), keys: keys.clone(), expiry }.into_command();
            assert_eq!(command.format(), format);
            let sent = (patch.clone(), keys, expiry);
            let admitted = command.patch().unwrap();
            assert_eq!((admitted.patch.clone(), admitted.keys.to_vec(), admitted.expiry), sent);
            let bytes = command.to_bytes();
            let applied = decode(&bytes).unwrap().patch().unwrap();
            assert_eq!(
                (owned::<Patch>(applied.patch), applied.keys.to_vec(), applied.expiry),
                sent
            );
        }
    }
}

#[test]
fn every_form_of_marks_reads_as_it_was_sent() {
    let mark = |id: &str, life| LifeMark { session: SessionId::new(id).unwrap(), life, seq: 4 };
    let marks = |life| vec![mark("a", 0), mark("b", life)];
    let older = marks(0).into_iter().map(|it| ArchivedMark { session: it.session, seq: it.seq });
    let older =
        Command::MarkArchived(Box::new(MarkArchived { archive: 7, marks: older.collect() }));

    for (command, marks, format) in
        [(older, marks(0), 2), (mark_archived(ArchiveId(7), marks(8)), marks(8), 3)]
    {
        let bytes = command.to_bytes();
        let entry = decode(&bytes).unwrap();
        assert_eq!((entry.format(), entry.marked()), (format, vec!["a", "b"]));
        assert_eq!(entry.life_marks(), Some(MarkLives { archive: 7, marks }));
    }
    let empty = mark_archived(ArchiveId(7), Vec::new()).to_bytes();
    assert_eq!(decode(&empty).err().unwrap(), "a command marks no session");
}
