// Uses a server through the client that openapi-generator makes for Java.
import java.util.*;
import org.openapitools.client.*;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

class Client {
  static void equal(Object actual, Object expected) {
    if (!Objects.equals(actual, expected)) throw new AssertionError(actual + " is not " + expected);
  }

  public static void main(String[] words) throws Exception {
    var client = new ApiClient();
    client.updateBaseUri(words[0]);
    equal(new ServerApi(client).live().getStatus(), "ok");
    var sessions = new SessionsApi(client);
    var events = new EventsApi(client);
    var runs = new RunsApi(client);
    var id = "java";
    var free = new HashMap<String, Object>(Map.of("text", "a", "deep", Map.of("list", List.of(1, 1L << 62))));
    free.put("none", null);

    var made = sessions.createSession(new SessionInput().id(id).metadata(Map.of("user", id)));
    equal(sessions.readSession(id), made);
    var change = new SessionChange().title("Draft").expectedVersion(made.getVersion());
    equal(sessions.changeSession(id, change).getTitle(), "Draft");

    var run = runs.startRun(id, new RunInput().worker("a")).getRun();
    equal(runs.readRun(id).getRun(), run);
    var event = new EventInput().type("content").payload(free).metadata(free).refs(free);
    var one = events.appendEvents(id, new EventOrBatch(event.producerId("writer").producerSeq(1L).run(run)));
    var other = new EventInput().type("content").payload(free);
    var batch = events.appendEvents(id, new EventOrBatch(new EventBatch().events(List.of(other, other))));
    equal(batch.getEvents().get(1).getSeq(), one.getSeq() + 2);
    runs.renewRun(id, run);
    equal(runs.endRun(id, run, new RunEndInput().status(RunEndInput.StatusEnum.DONE)).getRun(), run);
    equal(runs.readRun(id), null);

    var read =
        events
            .readEvents(
                id, one.getSeq() - 1, null, null, 1L, null, null, null, null, null, null, null)
            .getEvents().get(0);
    equal(List.of(read.getPayload(), read.getRefs()), List.of(free, free));
    equal(read.getMetadata().get("deep"), free.get("deep"));
    equal(read.getProducerId(), "writer");

    sessions.createSession(new SessionInput().id("java2").metadata(Map.of("user", id)));
    var first = sessions.listSessions(1L, null, null, null, null, null, null, id, null, null, null);
    var rest =
        sessions.listSessions(
            1L, first.getNextCursor(), null, null, null, null, null, id, null, null, null);
    equal(rest.getSessions().get(0).getId(), "java2");

    equal(sessions.deleteSession(id, made.getCreatedAt(), null).getId(), id);
    try {
      sessions.readSession(id);
      throw new AssertionError("it was deleted");
    } catch (ApiException refusal) {
      var error = client.getObjectMapper().readValue(refusal.getResponseBody(), ErrorResponse.class);
      equal(error.getError(), "session_not_found");
    }
  }
}
