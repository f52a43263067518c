//! A shard with room for a few sessions responds like one that keeps all in memory.

use model::api::{List, ListOrder, RecentPlace, Reply, Visibility};
use model::command::{Command, Patch, SetHidden, TitleChange};
use model::request::{Query, Request};
use proptest::prelude::*;

use super::{chat, titled};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, creation, id};

const CHATS: usize = 24;
const USERS: [&str; 3] = ["ada", "bo", "cy"];

/// All pages of a list.
fn pages(world: &mut World, mut list: List) -> Vec<Reply> {
    let mut replies = Vec::new();
    loop {
        replies.push(world.answer(Query::List(list.clone())));
        let Some(Reply::Sessions { rows, more: true, .. }) = replies.last() else { return replies };
        let last = rows.last().unwrap();
        let (active_at, session) = (last.active_at(), last.id.as_str().into());
        match &mut list.order {
            ListOrder::ById => list.cursor = Some(session),
            ListOrder::Recent(place) => *place = Some(Box::new(RecentPlace { active_at, session })),
        }
    }
}

/// Carries out one step, and returns what the client sees of it.
fn step(world: &mut World, (kind, one, other): (u8, usize, usize)) -> Vec<Reply> {
    let (name, user) = (chat(one), USERS[other % USERS.len()]);
    let request: Request = match kind {
        0..=2 => creation(titled(&name, user)).into(),
        3..=5 => Command::Append(append(&name, None, "text")).into(),
        6 => {
            let (title, metadata) = (TitleChange::Keep, Some(titled(&name, user).metadata));
            let session = id(&name);
            Command::Patch(Patch { session, title, metadata, expected_version: None, at: 0 }).into()
        }
        7 => Command::SetHidden(SetHidden { session: id(&name), hidden: other < 12, at: 0 }).into(),
        8 => delete(&name).into(),
        9 | 10 => {
            let Reply::Session(row) = world.answer(Query::Session(id(&name))) else {
                return Vec::new();
            };
            return vec![world.fork(&name, &chat(other), row.last_seq.0)];
        }
        11 => return vec![world.page(&name)],
        _ => {
            let order = if one % 2 == 0 { ListOrder::ById } else { ListOrder::Recent(None) };
            let visibility = [Visibility::Active, Visibility::Hidden, Visibility::All][one % 3];
            let metadata = Vec::from_iter((other < 12).then(|| ("user".into(), user.into())));
            return pages(world, List { order, visibility, metadata, limit: 3, ..List::default() });
        }
    };
    let mut reply = world.answer(request);
    // An erasure ends with a flush, and the two shards flush at different times.
    if let Reply::Deletion(deletion) = &mut reply {
        (deletion.erased_at, deletion.waiting_for) = (None, Vec::new());
    }
    vec![reply]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn residency_changes_no_response(
        steps in prop::collection::vec((0..16_u8, 0..CHATS, 0..CHATS), 300),
    ) {
        // Forks that share events need one hash slot, or one group that never splits.
        let mut worlds = [World::new(1, 1 << 20), World::new(1, 1 << 20).unloading()];
        for (number, next) in steps.into_iter().enumerate() {
            if next.0 == 15 {
                let now = worlds[0].now;
                worlds = worlds.map(World::restart);
                worlds.iter_mut().for_each(|world| world.now = now);
            }
            let [all, few] = worlds.each_mut().map(|world| {
                let replies = step(world, next);
                world.pass(60_000);
                (replies, world.shard.gauges().sessions)
            });
            prop_assert_eq!(all, few, "step {}: {:?}", number, next);
        }
        prop_assert!(!worlds[1].tables().is_empty());
    }
}
