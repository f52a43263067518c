// Repeats keyed appends in all places of a session.
import assert from "node:assert/strict"

/** Each returns its receipts. */
export const keyedCalls = {
  async event(writer, cents) {
    const options = { key: "call_7", metadata: { b: 1, a: 2 }, source: "tool" }
    return [await writer.append("charge", { cents, to: "é" }, options)]
  },
  batch(writer, cents) {
    const events = [{ type: "charge" }, { type: "note" }, { type: "charge", payload: { cents } }]
    return writer.appendBatch(events, { key: "call_7" })
  },
}

const PLACES = [(chat, work) => work(chat), (chat, work) => chat.run(work)]

/** One client appends, outside a run or in one, and the other repeats that in both ways. */
export async function repeat(first, second) {
  const seqs = receipts => receipts.map(({ seq }) => seq)
  for (const call of Object.values(keyedCalls)) {
    for (const firstPlace of PLACES) {
      const created = await first.create()
      const receipts = await firstPlace(created, writer => call(writer, 500))
      const chat = second.session(created.id)
      for (const place of PLACES) {
        const again = await place(chat, writer => call(writer, 500))
        assert.deepEqual(seqs(again), seqs(receipts))
        assert(again.every(({ deduped }) => deduped))
        await place(chat, writer => assert.rejects(call(writer, 600), { code: /_conflict$/ }))
      }
      const { events } = await chat.events({ types: ["charge", "note"] })
      assert.deepEqual(seqs(events), seqs(receipts))
    }
  }
}
