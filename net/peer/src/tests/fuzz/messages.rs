//! Fuzz tests of batches of messages with valid seals, as a faulty node could send them.

use model::limits::PEER_FRAME_BYTES_MAX;
use model::packed::Block;
use node::{ClientMessage, Message};
use shard::peer::{PeerMessage, Run, SnapshotStep};

use super::super::{client_wire, wire};
use super::{Dice, cases};

/// An archive of some samples, with some damage.
fn bent<M>(samples: &[M], encode: impl Fn(&[M]) -> Vec<u8>, dice: &mut Dice) -> Vec<u8>
where
    M: Clone,
{
    let messages: Vec<M> = (0..=dice.below(4)).map(|_| dice.pick(samples).clone()).collect();
    let mut archive = encode(&messages);
    assert!(archive.len() <= PEER_FRAME_BYTES_MAX);
    for _ in 0..dice.below(4) {
        dice.damage(&mut archive);
    }
    archive
}

/// Checks that messages are not much larger than the archive they were read from: no part of it is
/// read twice.
fn is_bounded(archive: &[u8], held: impl Iterator<Item = usize>) {
    let held: usize = held.sum();
    assert!(held <= 32 * (archive.len() + 32), "{held} bytes of {}", archive.len());
}

/// The memory of a received message. [`PeerMessage::bytes`] also counts the JSON that a pack
/// declares, which is not allocated before the pack is checked.
fn held_bytes(message: &PeerMessage) -> usize {
    match message {
        PeerMessage::Snapshot { step: SnapshotStep::Events { runs, .. }, .. } => {
            let block = |run: &Run| run.block.as_ref().map_or(0, Block::held_bytes);
            runs.iter().map(|run| size_of::<Run>() + block(run)).sum()
        }
        _ => message.bytes(),
    }
}

/// Damaged messages for shards that can still be read.
pub(super) fn of_shards(samples: &[PeerMessage], dice: &mut Dice) -> Vec<PeerMessage> {
    wire::decoded(&bent(samples, wire::encoded, dice)).unwrap_or_default()
}

/// The same for messages about client requests.
pub(super) fn of_clients(samples: &[ClientMessage], dice: &mut Dice) -> Vec<ClientMessage> {
    client_wire::decoded(&bent(samples, client_wire::encoded, dice)).unwrap_or_default()
}

#[test]
fn what_shards_hear_can_be_said() {
    let samples = wire::samples();
    cases(20_000, |dice| {
        let archive = bent(&samples, wire::encoded, dice);

        if let Ok(messages) = wire::decoded(&archive) {
            is_bounded(&archive, messages.iter().map(held_bytes));
            assert_eq!(wire::decoded(&wire::encoded(&messages)), Ok(messages));
        }
    });
}

#[test]
fn what_clients_are_sent_can_be_encoded() {
    let samples = client_wire::fuzz_samples();
    cases(20_000, |dice| {
        let archive = bent(&samples, client_wire::encoded, dice);

        if let Ok(messages) = client_wire::decoded(&archive) {
            is_bounded(&archive, messages.iter().map(ClientMessage::bytes));
            // Damage can produce a message that names a life, which protocol 4 leaves out.
            let again = client_wire::encoded(&messages);
            assert_eq!(client_wire::decoded(&again), Ok(messages));
        }
    });
}
