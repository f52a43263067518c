"""Uses a server through the clients that openapi-python-client makes."""

import sys

import contexts_client
from contexts_client import models
from contexts_client.api.contexts import append_context_message, put_context, read_context_window
from contexts_client.api.conversations import put_conversation, read_conversation
from starcite_client import Client
from starcite_client.api.events import append_events, read_events
from starcite_client.api.runs import end_run, read_run, renew_run, start_run
from starcite_client.api.sessions import change_session, create_session, delete_session, list_sessions, read_session
from starcite_client.models import *

client = Client(base_url=sys.argv[1])
ID = "python"
FREE = {"text": "a", "deep": {"list": [1, None, 2**62]}, "none": None}
free = JsonObject.from_dict(FREE)
of_user = JsonObject.from_dict({"user": ID})

made = create_session.sync(client=client, body=SessionInput(id=ID, metadata=of_user))
assert read_session.sync(ID, client=client) == made and made.title is None, made
change = SessionChange(title="Draft", expected_version=made.version)
assert change_session.sync(ID, client=client, body=change).title == "Draft"

run = start_run.sync(ID, client=client, body=RunInput(worker="a")).run
assert read_run.sync(ID, client=client).run == run
event = EventInput(type_="content", payload=free, metadata=free, refs=free, actor=None, run=run)
event.producer_id, event.producer_seq = "writer", 1
one = append_events.sync(ID, client=client, body=event)
other = EventInput(type_="content", payload=free)
batch = append_events.sync(ID, client=client, body=EventBatch(events=[other, other]))
assert [receipt.seq for receipt in batch.events] == [one.seq + 1, one.seq + 2], batch
renew_run.sync(ID, run, client=client).expires_at.isoformat()
assert end_run.sync(ID, run, client=client, body=RunEndInput(status=RunEndInputStatus.DONE)).run == run
assert read_run.sync(ID, client=client) is None

read = read_events.sync(ID, client=client, cursor=one.seq - 1, limit=1).events[0]
assert read.payload.to_dict() == read.refs.to_dict() == FREE, read
assert read.metadata["deep"] == FREE["deep"] and read.producer_id == "writer", read
assert len(read_events.sync(ID, client=client, last=2).events) == 2

create_session.sync(client=client, body=SessionInput(id=ID + "2", metadata=of_user))
first = list_sessions.sync(client=client, metadata_user=ID, limit=1)
filters = ListSessionsMetadata.from_dict({"metadata.user": ID})
rest = list_sessions.sync(client=client, metadata=filters, cursor=first.next_cursor)
assert [session.id for session in first.sessions + rest.sessions] == [ID, ID + "2"]

contexts = contexts_client.Client(base_url=sys.argv[1])
put_context.sync("python-context", client=contexts, body=models.ContextInput(token_budget=1000))
message = models.MessageInput(role="user", parts=[models.JsonObject.from_dict(FREE)])
append_context_message.sync("python-context", client=contexts, body=models.ContextMessageAppend(message=message))
assert read_context_window.sync("python-context", client=contexts).messages[0].parts == message.parts
put_conversation.sync("python-talk", client=contexts, body=models.ConversationInput())
assert read_conversation.sync("python-talk", client=contexts).last_seq == 0

assert delete_session.sync(ID, client=client, created_at=made.created_at).id == ID
assert read_session.sync(ID, client=client).error == "session_not_found"
