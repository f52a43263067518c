//! The JSON of delegated reads is part of the peer protocol.

use serde::Serialize;
use serde::de::DeserializeOwned;
use sessions::View;
use sessions::client::{DECLINED, ReadKind, ReadParams};
use sessions::follow::Until;
use sessions::session::events;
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

#[test]
fn a_node_forwards_exactly_the_parameters_that_it_has_read() {
    let query = "cursor=1&types=a&join=text&view=payload&access_token=t&other[a]=b";
    let (_, params) = ReadParams::record(&http::params::decode(query).unwrap(), events).unwrap();
    let forwarded = r#"{"cursor":"1","join":"text","types":"a","view":"payload"}"#;
    assert_eq!(serde_json::to_string(&params).unwrap(), forwarded);
    assert!(params.replay(events).is_ok());
}

#[test]
fn a_replica_declines_names_that_it_does_not_know() {
    let params = |json: &str| serde_json::from_str::<ReadParams>(json);
    for json in [r#"{"types":"a","actors":"b"}"#, r#"{"view":"later"}"#] {
        assert_eq!(params(json).unwrap().replay(events).unwrap_err().code(), DECLINED);
        assert_eq!(params(json).unwrap().replay(View::read).unwrap_err().code(), DECLINED);
    }
    // A router of 0.6.0 forwards all of a client's parameters.
    assert!(params(r#"{"a":{"$serde_json::private::RawValue":"1"}}"#).is_err());

    fn is_declined<T: DeserializeOwned>(json: &str) -> bool {
        serde_json::from_str::<T>(json).is_err_and(|error| error.to_string().contains("`later`"))
    }
    assert!(is_declined::<TailRequest>(r#"{"later":1}"#));
    assert!(is_declined::<RunRequest>(r#"{"later":1}"#));
    assert!(is_declined::<StreamRequest>(r#"{"later":1}"#));
    assert!(is_declined::<ItemsRequest>(r#"{"One":{"later":1}}"#));
    assert!(is_declined::<MessagesRequest>(r#"{"later":1}"#));
    assert!(is_declined::<MessagesRequest>(r#"{"wanted":{"Last":{"later":1}}}"#));
}
