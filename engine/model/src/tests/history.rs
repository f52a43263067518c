//! What is refused of a history from elsewhere, since no replica could go on with it.

use crate::command::Principal;
use crate::history::{Import, ImportedSession};
use crate::ids::SessionId;

pub(super) fn session(metadata: &str) -> Import {
    let made = ImportedSession {
        title: None,
        metadata: metadata.into(),
        creator: Principal::service(),
        created_at: 1,
        updated_at: 1,
        version: 1,
        hidden: false,
        context: None,
    };
    Import {
        session: SessionId::new("s").expect("it has a name"),
        kind: None,
        made: Some(Box::new(made)),
        first: 1,
        events: Vec::new(),
        last_at: 1,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: true,
    }
}

#[test]
fn metadata_must_be_an_object_whose_texts_can_be_read() {
    for good in ["{}", r#"{"a":"\ud83d\ude00","b":[{}]}"#] {
        assert_eq!(session(good).check(), Ok(()), "{good}");
    }
    for bad in ["", "[]", "{", r#"{"\ud83d":1}"#, r#"{"a":["\ude00"]}"#] {
        assert!(session(bad).check().is_err(), "{bad}");
    }
}
