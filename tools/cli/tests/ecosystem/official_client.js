// Follows sessions with the official client, from wherever it was when a connection broke, and hears of
// new ones. Runs in Node and in browsers.
function follow(Socket, options, url, sessions) {
  const seen = { events: {}, created: [] };
  const socket = new Socket(url, {
    reconnectAfterMs: () => 50,
    rejoinAfterMs: () => 50,
    ...options,
  });
  socket.connect();
  for (const id of sessions) {
    const events = (seen.events[id] = []);
    const channel = socket.channel(`tail:${id}`, () => ({ cursor: events.length }));
    channel.on("events", (push) => events.push(...push.events.map((event) => event.seq)));
    channel.join();
  }
  const lifecycle = socket.channel("lifecycle", {});
  lifecycle.on("lifecycle", ({ event }) => {
    if (event.kind === "session.created") seen.created.push(event.session_id);
  });
  lifecycle.join();
  return seen;
}
