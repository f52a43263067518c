//! Tests pages whose blocks came with the row, in either order.

use std::cell::Cell;
use std::ops::RangeInclusive;

use futures_lite::future::block_on;
use model::api::{Event, Reply, SessionRow};
use model::error::{Code, Refusal};
use model::ids::Seq;
use model::packed::Block;
use model::redaction::Ranges;
use model::request::Request;

use super::render::row;
use crate::client::{AsksShards, Prefetched, Reading};
use crate::events_page::{PageRequest, Place};
use crate::view::View;

/// A shard that refuses all requests after its only reply.
struct Once(Cell<Option<Reply>>);

impl AsksShards for Once {
    async fn send(&self, _: Request, _: Option<&node::Confirmation>) -> Reply {
        self.0.take().unwrap_or_else(|| Refusal::from(Code::RaftUnavailable).into())
    }
}

/// The seqs of a page of three events; `None` if it needs another step.
fn page(found: &SessionRow, fetched: RangeInclusive<u64>, place: Place) -> Option<Vec<u64>> {
    let last_seq = Seq(*fetched.end());
    let blocks = fetched.map(|seq| Block::Plain(vec![Event::new(Seq(seq), "{}".into())])).collect();
    let reply = Reply::Blocks { blocks, last_seq, created_at: Some(row("s").created_at) };
    let shard = Once(Cell::new(Some(reply)));
    let reading = Reading::new(&shard, &found.id);
    let first = async { Ok(Box::new(found.clone())) };
    block_on(reading.row_with_blocks(first, Some(place), 3)).unwrap();
    let request = PageRequest { life: found.life(), place, limit: 3, view: View::default() };
    let page = block_on(request.read(&reading)).ok()?;
    assert_eq!(page.last_seq, found.last_seq);
    Some(page.events.iter().map(|event| event.seq.0).collect())
}

#[test]
fn a_page_takes_prefetched_blocks_only_if_they_have_all_its_events() {
    let found = SessionRow { last_seq: Seq(8), ..row("s") };
    for fetched in [1..=8, 4..=8, 4..=6, 2..=10] {
        for border in 0..=9_u64 {
            let after = (Place::After(Seq(border)), border + 1..=8.min(border + 3));
            let before = (Place::Before(Seq(border + 1)), border.saturating_sub(3) + 1..=border);
            for (place, seqs) in [after, before] {
                let is_there = border <= 8 && seqs.clone().all(|seq| fetched.contains(&seq));
                let expected = is_there.then(|| seqs.collect());
                assert_eq!(page(&found, fetched.clone(), place), expected, "{fetched:?} {place:?}");
            }
        }
    }
}

#[test]
fn blocks_of_another_life_or_from_before_a_redaction_are_not_used() {
    let mut found = SessionRow { last_seq: Seq(8), ..row("s") };
    assert_eq!(page(&found, 1..=10, Place::Newest), Some(vec![6, 7, 8]));
    let redacted = SessionRow { redacted: Ranges::of(Seq(7), Seq(7)), ..found.clone() };
    assert_eq!(page(&redacted, 1..=10, Place::Newest), None);
    found.created_at.0 += 1;
    assert_eq!(page(&found, 1..=10, Place::Newest), None);
}

#[test]
fn blocks_lead_to_a_tail_only_without_a_hole() {
    let block =
        |seqs: [u64; 2]| Block::Plain(seqs.map(|seq| Event::new(Seq(seq), "{}".into())).to_vec());
    let prefetched = Prefetched { blocks: vec![block([3, 4]), block([5, 6])], last_seq: Seq(8) };
    for (cursor, last) in (0..9).flat_map(|cursor| (0..9).map(move |last| (cursor, last))) {
        let found = prefetched.between(Seq(cursor), Seq(last)).map(|blocks| {
            blocks.iter().flat_map(Block::to_events).map(|event| event.seq.0).collect::<Vec<_>>()
        });
        let is_there = 2 <= cursor && cursor < last && last <= 6;
        assert_eq!(found, is_there.then(|| (cursor + 1..=last).collect()), "{cursor} to {last}");
    }
}
