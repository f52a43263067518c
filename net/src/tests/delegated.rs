//! The JSON of delegated reads is part of the peer protocol.

use serde::Serialize;
use serde::de::DeserializeOwned;
use sessions::client::ReadKind;
use sessions::follow::Until;
use sessions::session::tail::{Opened, TailRequest};
use sessions::view::Runs;

use crate::contexts::reads::MessagesRequest;
use crate::native::runs::stream::RunRequest;
use crate::openai::conversation::ItemsRequest;
use crate::streams::read::steps::{StreamRequest, Summary};

#[track_caller]
fn check<T: Serialize + DeserializeOwned>(forms: &[&str]) {
    for json in forms {
        let value: T = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&value).unwrap(), *json);
    }
}

#[test]
fn requests_and_summaries_keep_their_forms() {
    check::<Vec<ReadKind>>(&[
        r#"["Events","LastEvent","Tail","Run","Stream","Items","Messages","ContextStream"]"#,
    ]);
    check::<TailRequest>(&[
        r#"{"start":{"After":1},"created_at":2,"view":{"types":"t"}}"#,
        r#"{"start":{"Last":1},"created_at":null,"view":{}}"#,
    ]);
    check::<Opened>(&[r#"{"created_at":1,"cursor":2,"backlog_end":3}"#]);
    check::<RunRequest>(&[r#"{"view":{},"last_id":"1","created_at":2,"since":"3"}"#]);
    check::<(Runs, Until)>(&[r#"[{"One":1},{"EndOf":1}]"#, r#"["All",{"Seq":2}]"#]);
    check::<StreamRequest>(&[
        r#"{"offset":{"After":{"life":1,"seq":2}},"live":"No"}"#,
        r#"{"offset":"Now","live":"LongPoll"}"#,
        r#"{"offset":"Now","live":"Events"}"#,
    ]);
    check::<Summary>(&[r#"{"from":1,"last_seq":2,"text_end":[13]}"#]);
    check::<ItemsRequest>(&[
        r#"{"List":{"limit":1,"order":"Ascending","after":"a"}}"#,
        r#"{"List":{"limit":1,"order":"Descending","after":null}}"#,
        r#"{"One":{"id":"a"}}"#,
    ]);
    check::<MessagesRequest>(&[
        r#"{"kind":"Conversation","wanted":{"Newest":{"offset":1,"limit":2}}}"#,
        r#"{"kind":"Context","wanted":{"Last":{"to":1,"limit":2}}}"#,
        r#"{"kind":"Context","wanted":{"After":{"after":1,"to":2,"limit":3}}}"#,
        r#"{"kind":"Context","wanted":{"Window":{"expected":1,"budget":2}}}"#,
    ]);
}
