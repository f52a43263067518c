//! Sessions are archived apart from their events, and updated after each change.

use archive::{ArchiveError, ArchiveResult, Conflict, Writer};
use model::api::SessionRow;
use model::context::{Compacted, Config, Kind, PartTypes, Policy, Replaced, SkipParts};
use model::history::{ContextState, ImportedContext, WindowEntry};
use model::ids::Seq;

use crate::place::{Client, TestArchive, events, incarnation, row};

crate::everywhere! {
    an_archived_session_follows_its_changes
    another_session_of_the_same_id
    a_context_is_there_with_its_settings
}

fn put(client: &Client, row: &SessionRow) -> ArchiveResult<()> {
    client.perform(crate::place::put(row))
}

fn found(place: &TestArchive) -> Vec<SessionRow> {
    let page = place.browse().sessions(None).unwrap();
    assert_eq!((page.damaged, page.next), (vec![], None));
    page.rows
}

fn an_archived_session_follows_its_changes(place: &TestArchive) {
    let (client, made) = (place.open(), row("ses_demo"));
    assert_eq!(put(&client, &made), Ok(()));
    assert_eq!(found(place), std::slice::from_ref(&made));
    let mut changed = made.clone();
    changed.title = None;
    changed.metadata = r#"{"a":18446744073709551616,"b":"\u0000"}"#.into();
    changed.updated_at.0 += 5;
    changed.version = 2;
    changed.hidden = true;
    assert_eq!(put(&client, &changed), Ok(()));
    assert_eq!(put(&client, &made), Ok(()), "what is older is there already");
    assert_eq!(found(place), std::slice::from_ref(&changed));
    changed.hidden = false;
    changed.creator.tenant_id = "other".into();
    changed.updated_at.0 += 1;
    client.write(&changed, 1, &events(1, 2));
    assert_eq!(put(&place.open(), &changed), Ok(()));
    assert_eq!(found(place), [changed]);
    if place.kind == crate::place::Kind::Postgres {
        assert_eq!(place.query("select tenant_id from sessions"), "other");
    }
}

fn another_session_of_the_same_id(place: &TestArchive) {
    let (client, theirs) = (place.open(), row("ses_demo"));
    put(&client, &theirs).unwrap();
    let mut ours = theirs.clone();
    ours.created_at.0 += 60_000_000;
    ours.updated_at = ours.created_at;
    assert_eq!(put(&client, &ours), Err(ArchiveError::Conflict(Conflict::Incarnation)));
    assert_eq!(found(place), [theirs]);
}

/// A context whose version and last message are `last`.
fn context(last: u64) -> ContextState {
    let prefixes = vec!["tool".into(), "\u{0}".into()];
    let config = Config {
        token_budget: 200,
        trigger_ratio: "0.70".into(),
        trigger: 140,
        policy: Policy::SkipParts(SkipParts { limit: 3, prefixes }),
        policy_json: r#"{"strategy":"skip_parts","config":{"limit":3}}"#.into(),
    };
    let replaced = Replaced { seq: Some(1), json: r#"{"parts":["\u0000"]}"#.into() };
    let entry = |seq, replaced| WindowEntry {
        tokens: 30,
        bytes: 25,
        seq,
        part_types: PartTypes::Listed(vec!["image".into()]),
        replaced,
    };
    let context = ImportedContext {
        tombstoned: false,
        version: last,
        config: Some(config),
        compacted: Some(Compacted { limit: 3, skipped: Some(2) }),
    };
    let window = vec![entry(0, Some(replaced)), entry(last, None)];
    ContextState { kind: Kind::Context, context, window }
}

fn a_context_is_there_with_its_settings(place: &TestArchive) {
    let (client, mut row) = (place.open(), row("ctx"));
    let put = |row: &SessionRow, context: &ContextState| {
        let row = row.clone();
        let context = context.clone();
        let outcome = client.perform(async move |it| {
            it.write_session(&incarnation(&row), &row, Some(&context)).await
        });
        assert_eq!(outcome, Ok(()));
    };
    let there = || place.browse().context(&self::row("ctx").id).unwrap().unwrap().into_state();
    assert!(place.browse().context(&row.id).unwrap().is_none());
    row.last_seq = Seq(5);
    row.updated_at.0 += 5;
    let first = context(5);
    put(&row, &first);
    assert_eq!(found(place), [SessionRow { last_seq: Seq(0), ..row.clone() }]);
    assert_eq!(there(), (Seq(5), first.clone()));

    // Messages alone determine how the window changes.
    let earlier = row.clone();
    row.last_seq = Seq(9);
    row.updated_at.0 += 5;
    put(&row, &context(9));
    assert_eq!(there(), (Seq(5), first.clone()));

    let mut gone = context(9);
    gone.context.tombstoned = true;
    put(&row, &gone);
    assert_eq!(there(), (Seq(9), gone.clone()));
    put(&earlier, &first);
    assert_eq!(there(), (Seq(9), gone), "what is older is there already");
    assert!(place.browse().context(&self::row("ses_other").id).unwrap().is_none());
}
