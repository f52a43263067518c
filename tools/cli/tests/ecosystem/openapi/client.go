// Uses a server through the client that openapi-generator makes for Go.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"

	"example.org/you/starcite"
)

func equal(actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("%v is not %v", actual, expected))
	}
}

// must returns the answer of a request that is not refused.
func must[T any](answer T, _ any, err error) T {
	if err != nil {
		panic(err)
	}
	return answer
}

func main() {
	configuration := starcite.NewConfiguration()
	configuration.Servers[0].URL = os.Args[1]
	client := starcite.NewAPIClient(configuration)
	ctx := context.Background()
	id := "go"
	free := map[string]any{"text": "a", "deep": map[string]any{"list": []any{1.0, nil}}, "none": nil}

	input := starcite.SessionInput{Metadata: map[string]any{"user": id}}
	input.SetId(id)
	made := must(client.SessionsAPI.CreateSession(ctx).SessionInput(input).Execute())
	equal(must(client.SessionsAPI.ReadSession(ctx, id).Execute()), made)
	change := starcite.SessionChange{}
	change.SetTitle("Draft")
	change.SetExpectedVersion(made.Version)
	changed := must(client.SessionsAPI.ChangeSession(ctx, id).SessionChange(change).Execute())
	equal(changed.GetTitle(), "Draft")

	worker := starcite.RunInput{}
	worker.SetWorker("a")
	run := must(client.RunsAPI.StartRun(ctx, id).RunInput(worker).Execute()).Run
	equal(must(client.RunsAPI.ReadRun(ctx, id).Execute()).Run, run)
	event := starcite.NewEventInput(free, "content")
	event.Metadata, event.Refs = free, free
	event.SetProducerId("writer")
	event.SetProducerSeq(1)
	event.SetRun(run)
	one := must(client.EventsAPI.AppendEvents(ctx, id).EventOrBatch(starcite.EventOrBatch{EventInput: event}).Execute())
	events := []starcite.EventInput{*starcite.NewEventInput(free, "b"), *starcite.NewEventInput(free, "c")}
	both := starcite.EventOrBatch{EventBatch: starcite.NewEventBatch(events)}
	batch := must(client.EventsAPI.AppendEvents(ctx, id).EventOrBatch(both).Execute())
	equal(batch.Events[1].Seq, one.GetSeq()+2)
	must(client.RunsAPI.RenewRun(ctx, id, run).Execute())
	ended := must(client.RunsAPI.EndRun(ctx, id, run).RunEndInput(*starcite.NewRunEndInput("done")).Execute())
	equal(ended.Status, "done")
	if run, _, err := client.RunsAPI.ReadRun(ctx, id).Execute(); run != nil || err != nil {
		panic("the run is over")
	}

	page := must(client.EventsAPI.ReadEvents(ctx, id).Cursor(one.GetSeq() - 1).Limit(1).Execute())
	read := page.Events[0]
	equal([]any{read.Payload, read.Refs, read.Metadata["deep"]}, []any{free, free, free["deep"]})
	equal(read.GetProducerId(), "writer")

	input.SetId("go2")
	must(client.SessionsAPI.CreateSession(ctx).SessionInput(input).Execute())
	first := must(client.SessionsAPI.ListSessions(ctx).MetadataUser(id).Limit(1).Execute())
	filter := map[string]string{"metadata.user": id}
	rest := must(client.SessionsAPI.ListSessions(ctx).Metadata(filter).Cursor(first.GetNextCursor()).Execute())
	equal(rest.Sessions[0].Id, "go2")

	must(client.SessionsAPI.DeleteSession(ctx, id).CreatedAt(made.CreatedAt).Execute())
	_, _, err := client.SessionsAPI.ReadSession(ctx, id).Execute()
	refusal := err.(*starcite.GenericOpenAPIError).Model().(starcite.ErrorResponse)
	equal(refusal.Error, "session_not_found")
}
