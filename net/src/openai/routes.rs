//! The routes of OpenAI's conversations. A route is a row in the table, an arm in [`handle`] and an
//! arm in [`details`].

use http::params::percent_decode;
use http::{Handled, Request};
use hyper::Method;
use model::error::Code;
use sessions::audit::{Actor, Entry};
use sessions::openapi::{Details, boolean, count, one_of, parameter, text};
use sessions::route::{head_as_get, resolve};
use sessions::{Client, Route, audit, input};

use super::ItemIndexes;
use super::conversation::{Conversation, LIMIT_DEFAULT, LIMIT_MAX, create};

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    CreateConversation POST "/openai/v1/conversations" Token SessionCreate "Create a conversation";
    ReadConversation GET "/openai/v1/conversations/{id}" Read SessionRead "Read a conversation";
    UpdateConversation POST "/openai/v1/conversations/{id}" Create SessionChange
        "Merge keys into a conversation's metadata";
    DeleteConversation DELETE "/openai/v1/conversations/{id}" Delete SessionDelete
        "Delete a conversation's session";
    ListItems GET "/openai/v1/conversations/{id}/items" Read SessionRead "List items";
    AppendItems POST "/openai/v1/conversations/{id}/items" Post SessionAppend "Append items";
    ReadItem GET "/openai/v1/conversations/{id}/items/{item}" Read SessionRead "Read an item";
    DeleteItem DELETE "/openai/v1/conversations/{id}/items/{item}" Delete ItemDelete
        "Delete an item, and redact its event";
}

/// Handles a request whose path belongs to this API.
pub(crate) async fn serve(client: Client<'_>, indexes: &ItemIndexes, request: Request) -> Handled {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let route = resolve(ROUTES, head_as_get(&method), uri.path())?.route()?;
    let reply = handle(&client, indexes, &route, request).await;
    audit::answered(audit::outcome(&reply), || {
        (Actor::of(&client), audit_entry(&method, uri.path()))
    });
    reply
}

async fn handle(
    client: &Client<'_>,
    indexes: &ItemIndexes,
    route: &Route<Operation>,
    request: Request,
) -> Handled {
    route.authorize(&client.caller)?;
    let conversation = || route.session().map(|session| Conversation { client, indexes, session });
    let item = route.parameter().unwrap_or_default();
    match route.operation {
        Operation::CreateConversation => create(client, indexes, request).await,
        Operation::ReadConversation => conversation()?.read().await,
        Operation::UpdateConversation => conversation()?.change(request).await,
        Operation::DeleteConversation => conversation()?.delete().await,
        Operation::ListItems => conversation()?.list(&input::query(&request)?).await,
        Operation::AppendItems => conversation()?.append(request).await,
        Operation::ReadItem => conversation()?.item(item).await,
        Operation::DeleteItem => conversation()?.delete_item(item, &input::query(&request)?).await,
    }
}

pub(crate) fn audit_entry(method: &Method, path: &str) -> Entry {
    let found = resolve(ROUTES, head_as_get(method), path);
    let item = found.ok().and_then(|found| percent_decode(found.parameters[1]));
    Entry { item: item.filter(|item| !item.is_empty()).map(String::from), ..Entry::of_match(found) }
}

/// The OpenAPI description of an operation.
pub(super) fn details(operation: Operation) -> Details {
    use Operation as O;
    match operation {
        O::CreateConversation => Details::json("Conversation").body("ConversationInput"),
        O::ReadConversation => Details::json("Conversation"),
        O::DeleteItem => {
            let forks = "Whether forks lose the item too; required if one shows it";
            Details::json("Conversation")
                .parameters([parameter("forks", forks, &boolean())])
                .errors(&[Code::ForksKeepText])
        }
        O::UpdateConversation => Details::json("Conversation").body("ConversationChange"),
        O::DeleteConversation => Details::json("DeletedConversation"),
        O::ListItems => Details::json("ItemList").parameters([
            count("limit", "The most items", 1, LIMIT_MAX.into(), LIMIT_DEFAULT.into()),
            parameter("order", "`desc` if absent", &one_of(&["asc", "desc"])),
            parameter("after", "The id of the item after which the list starts", &text()),
        ]),
        O::AppendItems => Details::json("ItemList").body("ItemsInput"),
        O::ReadItem => Details::json("JsonObject"),
    }
}
