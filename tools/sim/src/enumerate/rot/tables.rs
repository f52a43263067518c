//! Damages the newest table of a checkpoint. A reader must get an error or the same sessions, and
//! never an earlier version of one.

use std::sync::Arc;

use shard::checkpoint::StoredIn;
use shard::effect::FileName;
use shard::recovery;
use shard::session::Session;
use shard::shard::Options;

use super::{Class, Harm};
use crate::machines::files::{Files, SECTOR_BYTES};

#[derive(Debug)]
pub(super) struct DamagedTables {
    options: Options,
    /// Only the tables.
    files: Files,
    stored: StoredIn,
    newest: FileName,
    sessions: Vec<String>,
}

impl DamagedTables {
    /// `None` if the checkpoint names no table.
    pub(super) fn new(options: &Options, all: &Files, stored: StoredIn) -> Option<DamagedTables> {
        let newest = FileName::Table(stored.tables.last()?.number);
        let mut files = Files::default();
        files.named.clone_from(&all.named);
        files.named.retain(|name, _| matches!(name, FileName::Table(_)));
        let mut tables =
            DamagedTables { options: options.clone(), files, stored, newest, sessions: Vec::new() };
        tables.sessions = tables.read(&tables.files).expect("undamaged tables");
        Some(tables)
    }

    pub(super) fn bytes(&self) -> usize {
        self.files.named[&self.newest].len()
    }

    pub(super) fn harm(&self, harm: Harm, place: usize) -> Result<Class, String> {
        let mut files = self.files.clone();
        let bytes = Arc::make_mut(files.named.get_mut(&self.newest).expect("it was there"));
        match harm {
            Harm::TableBit => bytes[place / 8] ^= 1 << (place % 8),
            Harm::TableCut => bytes.truncate(place),
            _ => bytes[place * SECTOR_BYTES..(place + 1) * SECTOR_BYTES].fill(0),
        }
        match self.read(&files) {
            Ok(sessions) if sessions != self.sessions => {
                Err("the tables hold other sessions".to_owned())
            }
            Ok(_) if self.verify_pages(&files).is_ok() => Ok(Class::Harmless),
            Ok(_) | Err(_) => Ok(Class::Refused),
        }
    }

    fn verify_pages(&self, files: &Files) -> Result<(), String> {
        recovery::verify_pages(files, self.options.identity(), &self.stored)
    }

    fn read(&self, files: &Files) -> Result<Vec<String>, String> {
        let (shard, mut sessions) = ((self.options.identity(), self.options.placement), Vec::new());
        let add = |id, session: Session| sessions.push(format!("{id} {session:?}"));
        recovery::visit_stored(files, shard, &self.stored, None, add)?;
        Ok(sessions)
    }
}
