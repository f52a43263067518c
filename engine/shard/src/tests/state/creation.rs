//! The command that creates a session, and the older ones that peers and logs still have.

use model::command::legacy::CreateExpiring;
use model::command::{Command, Create};
use model::creation::CreateSession;
use model::error::{Code, Refusal};
use model::expiry::Expiry;

use crate::tests::world::{self, World};

fn create(name: &str) -> Create {
    let Command::Create(create) = world::create(name) else { unreachable!() };
    create
}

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
    let expiring = CreateExpiring { create: create("b"), expiry: Expiry::After(60) };
    let new = [create("a").into(), create("a").into(), expiring.clone().into()]
        .map(|new: CreateSession| Command::CreateSession(Box::new(new)));
    let old = [world::create("a"), world::create("a"), Command::CreateExpiring(Box::new(expiring))];
    assert_eq!(state(new), state(old));
}
