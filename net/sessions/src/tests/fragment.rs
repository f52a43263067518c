//! An event that goes from its fields to a reader without a detour through JSON is the same event,
//! also if the client's objects imitate the server's envelope.

use http::params;
use model::api::Event;
use model::command::Principal;
use model::ids::{Micros, Seq, SessionId};
use model::packed::{Fragment, FragmentRef, Stamps};
use model::run::{CLIENT_MARK, RunId};
use proptest::option::{of, weighted};
use proptest::prelude::*;
use proptest::sample::select;

use crate::event;
use crate::identity::Identity;
use crate::json::{JsonFields, parse_payload};
use crate::view::{RunEvent, Runs, View};

const STRINGS: &[&str] =
    &[r#""t""#, r#""\u0074""#, r#""run.started""#, r#""service:service""#, r#""\",\"actor\":\"1""#];

/// Objects in which `@` stands for the members from the actor to the stamp.
const OBJECTS: &[&str] = &[
    "{}",
    "{ }",
    r#"{"a":1}"#,
    r#"{"a":{"b":"}"}}"#,
    r#"{"a":{},"refs":{}}"#,
    r#"{"a":1,"metadata":{"b":2}}"#,
    r#"{"a":1,@}"#,
    r#"{"a":1,@,"refs":{}}"#,
    r#"{"a":1,@,"refs":1,"idempotency_key":null}"#,
    r#"{"starcite_principal":{"a":1}}"#,
    r#"{"starcite_run":9,"starcite_client":true}"#,
];

fn identity() -> impl Strategy<Value = Identity> {
    let name = || select(&["service", "user", "a\"b"][..]).prop_map(Box::from);
    (name(), name(), name())
        .prop_map(|(tenant_id, id, kind)| Identity::new(Principal { tenant_id, id, kind }))
}

/// The fragment as the API defines it.
fn text(fields: &JsonFields<'_>, identity: &Identity, run: Option<RunId>) -> String {
    let mut metadata = identity.stamped(fields.metadata.unwrap_or("{}"), run).unwrap();
    if run.is_some() && fields.kind == Some("\"run.started\"") {
        metadata.pop();
        metadata += CLIENT_MARK;
    }
    let members = [
        ("type", fields.kind),
        ("payload", fields.payload),
        ("actor", fields.actor.or(Some(&identity.actor_json))),
        ("producer_id", fields.producer_id),
        ("producer_seq", fields.producer_seq),
        ("tenant_id", Some(&identity.tenant_json)),
        ("source", fields.source),
        ("metadata", Some(&metadata)),
        ("refs", fields.refs.or(Some("{}"))),
        ("idempotency_key", fields.idempotency_key.or(Some("null"))),
    ];
    let members = members.into_iter().filter_map(|(name, it)| Some(format!("\"{name}\":{}", it?)));
    members.collect::<Vec<_>>().join(",")
}

fn check(fields: &JsonFields<'_>, identity: &Identity, run: Option<RunId>) -> Event {
    let parsed = event::append(SessionId::new("s").unwrap(), fields, identity, run).unwrap();
    let (fragment, text) = (parsed.append.fragment, text(fields, identity, run));
    assert_eq!(fragment, Fragment::from(text.as_str()));
    let forms = [text.as_str().into(), FragmentRef::Expanded(text.as_bytes()), (&fragment).into()];
    let [stored, expanded, live] = forms.map(|it| Stamps::default().event((Seq(1), Micros(1)), it));
    assert_eq!(RunEvent::by_server(&live), RunEvent::by_server(&stored));
    let short = Stamps::short_event((Seq(1), Micros(1)), (&fragment).into());
    assert_eq!(short.is_some(), live.known_payload().is_some());
    let short = short.unwrap_or_else(|| live.clone());
    assert_eq!(RunEvent::by_server(&short), RunEvent::by_server(&stored));
    let views = ["", "view=payload", "types=t", "types=run.*&view=payload"].map(|query| {
        let params = params::decode(query).unwrap();
        View::read(&params).unwrap()
    });
    let runs = [Runs::All, Runs::One(RunId(7)), Runs::One(RunId(9))];
    for view in views.into_iter().chain(runs.map(|runs| View::default().of_runs(runs))) {
        let shown = |event: &Event| view.shown(vec![event.clone()]);
        assert_eq!([shown(&live), shown(&expanded)], [shown(&stored), shown(&stored)], "{view:?}");
        if view.is_payload() {
            assert_eq!(shown(&short), shown(&stored), "{view:?}");
        }
    }
    live
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn any_fields_reach_readers_as_their_text_would(
        identity in identity(),
        (kind, payload) in (select(STRINGS), select(OBJECTS)),
        strings in prop::array::uniform4(weighted(0.3, select(STRINGS))),
        objects in prop::array::uniform2(of(select(OBJECTS))),
        run in of(Just(RunId(7))),
    ) {
        let Identity { actor_json, tenant_json, bare_metadata, .. } = &identity;
        let envelope =
            format!(r#""actor":{actor_json},"tenant_id":{tenant_json},"metadata":{bare_metadata}"#);
        let payload = payload.replace('@', &envelope);
        let [metadata, refs] = objects.map(|object| object.map(|it| it.replace('@', &envelope)));
        let [actor, producer_id, source, idempotency_key] = strings;
        let fields = JsonFields {
            kind: Some(kind),
            payload: Some(&payload),
            actor,
            producer_id,
            producer_seq: producer_id.and(Some("12")),
            source,
            metadata: metadata.as_deref(),
            refs: refs.as_deref(),
            idempotency_key,
            ..JsonFields::default()
        };
        check(&fields, &identity, run);
    }
}

#[test]
fn a_live_token_needs_no_parsing() {
    let payload = r#"{"choices":[{"delta":{"content":"a"}}]}"#;
    let fields = JsonFields { kind: Some("\"t\""), payload: Some(payload), ..Default::default() };
    let event = check(&fields, &Identity::service(), Some(RunId(RunId::MAX)));
    assert_eq!(&event.json[event.known_payload().unwrap()], payload.as_bytes());
    assert_eq!((event.known_type(), event.known_run()), (Some(&b"t"[..]), Some(RunId(RunId::MAX))));
}

#[test]
fn a_payload_has_the_type_and_the_errors_of_its_fields() {
    let bodies = ["", "[]", "{", "\u{feff}{}", r#"{"type":1,"\u0074ype":2,"a":{"type":3}}"#];
    for body in bodies.map(str::as_bytes).into_iter().chain([&b"{\"\xff\":1}"[..]]) {
        assert_eq!(parse_payload(body).map(|it| it.1), JsonFields::parse(body).map(|it| it.kind));
    }
}
