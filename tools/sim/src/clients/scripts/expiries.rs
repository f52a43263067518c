//! A client whose sessions expire, are renewed, and are created again over their expired lives. A
//! wall clock that jumps lets them expire too early, and a later leader takes that back. The
//! sessions stay to the end, and the audit of a restore compares them with the archive.

use model::command::legacy::{CreateExpiring, PatchExpiry};
use model::command::{Append, Create, Dedupe, Patch, Principal, TitleChange};
use model::expiry::Expiry;
use model::ids::SessionId;
use model::request::Request;

use crate::base::marks::EXPIRING;
use crate::clients::scripts::connection::{Checked, Connection};

const IDS: u64 = 40;

pub(super) async fn run(connection: Connection) -> Checked {
    while !connection.is_ending() {
        let session = SessionId::new(format!("{EXPIRING}{}", connection.below(IDS)));
        let (session, at) = (session.expect("it is not empty"), 0);
        let expiry = Expiry::After(connection.pick(&[1, 2, 60, 600]));
        let request: Request = match connection.below(3) {
            0 => {
                let (metadata, creator) = ("{}".into(), Principal::service());
                let create = Create { session, title: None, metadata, creator, at };
                CreateExpiring { create, expiry }.into()
            }
            1 => {
                let (fragment, dedupe) = (r#""type":"t","payload":{}"#.into(), Dedupe::Nothing);
                Append { session, fragment, dedupe, expected_seq: None, fingerprint: [0; 16], at }
                    .into()
            }
            _ => {
                let (title, metadata) = (TitleChange::Keep, None);
                let patch = Patch { session, title, metadata, expected_version: None, at };
                PatchExpiry { patch, expiry: (0 < connection.below(4)).then_some(expiry) }.into()
            }
        };
        // Every outcome is possible, since the session may have expired.
        let _outcome = connection.attempt(&request).await;
    }
    Ok(())
}
