//! The command that creates a session, and the older ones that logs still have.

use model::command::Command;
use model::command::legacy::CreateExpiring;
use model::error::{Code, Refusal};
use model::expiry::Expiry;

use crate::tests::world::{World, blank, creation};

#[test]
fn both_forms_create_the_same_sessions_and_survive_a_restart() {
    let state = |commands: [Command; 3]| {
        let mut world = World::new(1, 1 << 20);
        let replies = commands.map(|command| world.answer(command));
        assert_eq!(replies[1], Refusal::from(Code::SessionExists).into());
        let (digest, bytes) = (world.digest(), world.shard.machine.session_bytes);
        assert_eq!(world.restart().digest(), digest);
        (replies, digest, bytes)
    };
    let expiring = CreateExpiring { create: blank("b"), expiry: Expiry::After(60) };
    let new = [creation(blank("a")), creation(blank("a")), creation(expiring.clone())];
    let plain = || Command::Create(blank("a"));
    let old = [plain(), plain(), Command::CreateExpiring(Box::new(expiring))];
    assert_eq!(state(new), state(old));
}
