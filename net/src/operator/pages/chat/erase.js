// Finds the events of a question and of its answer. Questions can arrive during an answer, so
// neighbouring events may belong to other turns.
import { isRunEvent } from "../starcite.js"

const TYPES = ["message", "run.started", "run.ended"]

/** Stops the answer to the question at a seq. Returns the ranges of both, as `[from, to]`. */
export async function settleTurn(chat, seq) {
  for (;;) {
    const { run, last_seq: lastSeq } = await chat.get()
    const page = await chat.events({ cursor: seq, types: TYPES, limit: 1000 })
    const events = page.events.filter(event => event.seq <= lastSeq)
    const questions = events.filter(({ type }) => type === "message").map(event => event.seq)
    const bounds = events.filter(isRunEvent)
    const started = bounds.find(({ type }) => type === "run.started")
    // The question has arrived during another answer, and has none of its own yet.
    if (!started && (run || bounds.length)) return [[seq, seq]]

    const start = started?.seq ?? seq + 1
    const next = questions.find(question => question >= start) ?? Infinity
    if (run?.seq < next) {
      // An agent that is asked to stop may still append a few words.
      await chat.stop()
      await new Promise(done => setTimeout(done, 100))
      continue
    }
    const after = bounds.find(bound => bound.seq > next)
    const end = after?.type === "run.ended" ? after.seq : Math.min(next - 1, lastSeq)
    return rangesOf(seq, start, end, questions)
  }
}

/** The question, and the answer from `start` to `end` without the other questions in it. */
function rangesOf(seq, start, end, questions) {
  const ranges =
    start === seq + 1
      ? [[seq, end]]
      : [
          [seq, seq],
          [start, end],
        ]
  for (const question of questions.filter(it => start <= it && it <= end)) {
    ranges.push([ranges.pop()[0], question - 1], [question + 1, end])
  }
  return ranges.filter(([from, to]) => from <= to)
}
