//! Checks that a request from another node is one that a correct node could have sent for its
//! clients. Shards do not rely on this check alone.

use model::api::{EventsPage, Follow, GroupsPage, List, Watch};
use model::ask::{Ask, ContextQuery, Query, What};
use model::command::{Append, AppendBatch, Command, Dedupe};
use model::context::{Action, Change, Config, Kind};
use model::ids::SessionId;
use model::limits::{
    BATCH_EVENTS_MAX, GROUPS_MAX, GROUPS_PAGE_MAX, LIST_LIMIT_MAX, PAGE_LIMIT_MAX,
    PRODUCER_NUMBER_MAX, RUN_TTL_SECONDS_MAX, STREAM_MESSAGES_MAX,
};
use model::run::{Appends, ChangeRun, RunAuthor, RunChange};

use super::client_wire::is_object;

pub(super) fn is_sound(ask: &Ask) -> bool {
    // Only a node's own archiver and leaders send these. Without marks some name no session.
    if let What::Do(
        Command::MarkArchived(_)
        | Command::MarkLives(_)
        | Command::MarkErased(_)
        | Command::Expire(_),
    ) = &ask.what
    {
        return false;
    }
    let session = ask.session();
    let is_fenced_well = (ask.fence.is_none() && ask.created_at.is_none()) || session.is_some();
    is_fenced_well
        && session.is_none_or(is_named)
        && match &ask.what {
            What::Do(command) => is_command(command),
            What::See(query) => is_query(query),
        }
}

/// Whether a tail or watch may have this subject.
pub(super) fn can_be_followed(what: &Follow) -> bool {
    match what {
        Follow::Events(open) => is_named(&open.session),
        Follow::Changes(Watch::Group(range) | Watch::Activity(range)) => range.group.0 < GROUPS_MAX,
        Follow::Changes(Watch::Context(_, session)) => is_named(session),
    }
}

fn is_named(session: &SessionId) -> bool {
    !session.as_str().is_empty()
}

fn is_command(command: &Command) -> bool {
    match command {
        Command::Create(create) => is_object(&create.metadata),
        Command::Append(append) => is_append(append),
        Command::AppendBatch(batch) => is_batch(batch),
        Command::AppendWith(with) => match &with.events {
            Appends::One(append) => is_append(append),
            Appends::Batch(batch) => is_batch(batch),
            Appends::Lines(lines) => {
                0 < lines.first
                    && lines.lines.len() <= BATCH_EVENTS_MAX
                    && lines.lines.iter().all(|line| !line.fragment.is_empty())
                    && lines.producer.as_deref() != Some("")
            }
            Appends::Stream(append) => {
                append.messages.len() <= STREAM_MESSAGES_MAX
                    && append.messages.iter().all(|message| !message.is_empty())
                    && !append.common.is_empty()
                    && append.producer.as_ref().is_none_or(|turn| {
                        !turn.id.is_empty() && turn.number <= PRODUCER_NUMBER_MAX
                    })
            }
        },
        Command::ChangeRun(change) => is_change_of_run(change),
        Command::CreateExpiring(new) => is_object(&new.create.metadata),
        Command::PatchExpiry(change) => {
            change.patch.metadata.as_ref().is_none_or(|metadata| is_object(metadata))
        }
        Command::Close(_) | Command::Delete(_) => true,
        Command::Import(part) => part.check().is_ok(),
        Command::Restore(restore) => restore.check().is_ok(),
        Command::ImportWith(with) => {
            let origin = with.extras.forked_from.as_ref();
            with.part.check().is_ok() && origin.is_none_or(|origin| is_named(&origin.session))
        }
        // These are sent only to the shards of a node itself.
        Command::MarkArchived(_) | Command::MarkLives(_) | Command::Divide(_) => false,
        Command::MarkErased(_) | Command::Expire(_) | Command::KeepShared(_) => false,
        Command::Fork(fork) => is_object(&fork.create.metadata) && is_named(&fork.origin.session),
        Command::MoveTenant(to) => !to.tenant_id.is_empty(),
        Command::Patch(patch) => patch.metadata.as_ref().is_none_or(|metadata| is_object(metadata)),
        Command::SetHidden(_) => true,
        Command::Context(change) => is_change(change),
        Command::NumberedContext(numbered) => is_change(&numbered.change),
    }
}

/// Clients never end a run as lost, and always say who they are.
fn is_change_of_run(change: &ChangeRun) -> bool {
    let is_text = |text: &str| 2 <= text.len() && text.starts_with('"') && text.ends_with('"');
    let may_be = |text: &Option<Box<str>>| text.as_deref().is_none_or(is_text);
    let is_author = change.by.as_ref().is_some_and(|RunAuthor { actor, tenant, metadata }| {
        is_text(actor) && is_text(tenant) && is_object(metadata) && 2 < metadata.len()
    });
    is_author
        && match &change.change {
            RunChange::Start(start) => {
                (1..=RUN_TTL_SECONDS_MAX).contains(&start.ttl_seconds)
                    && may_be(&start.worker)
                    && start.on_lost.as_ref().is_none_or(|event| !event.is_empty())
            }
            RunChange::Renew(_) => true,
            RunChange::Stop(stop) => may_be(&stop.reason),
            RunChange::End(end) => may_be(&end.reason),
            RunChange::Lose(..) => false,
        }
}

fn is_append(append: &Append) -> bool {
    !append.fragment.is_empty() && is_recognizable(&append.dedupe)
}

fn is_batch(batch: &AppendBatch) -> bool {
    let mut events = batch.events.iter();
    (1..=BATCH_EVENTS_MAX).contains(&batch.events.len())
        && events.all(|it| !it.fragment.is_empty() && is_recognizable(&it.dedupe))
}

fn is_query(query: &Query) -> bool {
    let is_page = |limit: u32| (1..=PAGE_LIMIT_MAX).contains(&limit);
    match query {
        Query::Session(_) | Query::Deletion(..) | Query::Sharers(_) => true,
        Query::Events(EventsPage { limit, .. }) => is_page(*limit),
        Query::EventsBefore(page) => is_page(page.limit),
        Query::Context(ContextQuery::Record(..) | ContextQuery::Window(_)) => true,
        Query::Context(ContextQuery::Messages(_, page)) => is_page(page.limit),
        Query::Context(ContextQuery::Newest(_, page)) => is_page(page.limit),
        Query::AppendOutcome(sent) | Query::RunAppendOutcome(_, sent) => {
            is_recognizable(&sent.dedupe)
        }
        Query::List(List { limit, cursor, tenant, .. }) => {
            let is_empty = |text: &Option<Box<str>>| text.as_deref() == Some("");
            (1..=LIST_LIMIT_MAX).contains(limit) && !is_empty(cursor) && !is_empty(tenant)
        }
        Query::Groups(GroupsPage { first, count }) => {
            first.0 < GROUPS_MAX && (1..=GROUPS_PAGE_MAX).contains(count)
        }
        Query::Unarchived(_) => false,
    }
}

fn is_recognizable(dedupe: &Dedupe) -> bool {
    match dedupe {
        Dedupe::Producer(producer) => !producer.id.is_empty() && producer.seq != 0,
        Dedupe::Key(_) | Dedupe::Nothing => true,
    }
}

fn is_change(change: &Change) -> bool {
    match &change.action {
        Action::Put(put) => {
            put.config.is_some() == (change.kind == Kind::Context)
                && put.config.as_ref().is_none_or(is_config)
                && is_object(&put.metadata)
        }
        Action::SetMetadata(metadata) => is_object(metadata),
        Action::Tombstone => true,
        Action::Append(message) => !message.payload.is_empty() && is_object(&message.metadata),
        Action::Compact(compact) => {
            compact.replacements.iter().all(|replacement| !replacement.fragment.is_empty())
        }
    }
}

fn is_config(config: &Config) -> bool {
    0 < config.token_budget && is_object(&config.policy_json)
}
