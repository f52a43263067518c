// What must hold once the failures have ended. The backend and the tabs check runs and stops as they occur.
import assert from "node:assert/strict"
import { callsOf, keyOf, textOf } from "./tab.js"

const isOpen = ({ state }) => state.startsWith("approval-") || state === "input-available"
const hasSeen = ({ seenCalls }, calls) => calls.every(call => seenCalls.includes(keyOf(call)))

/** The tab is at rest, and equals the stored chat apart from its unsent input. */
export function checkTab(tab, stored, { typed, responses }) {
  const { isLoaded, queued } = tab.transport.getState()
  assert(isLoaded, `${tab.name} has not loaded`)
  assert(["ready", "error"].includes(tab.chat.status), `${tab.name} is ${tab.chat.status}`)
  assert.deepEqual(tab.withStatus("sending"), [], `${tab.name} is still sending`)

  const open = callsOf(stored.at(-1)).filter(isOpen)
  for (const message of queued) {
    assert(!hasSeen(typed.get(textOf(message)), open), `${textOf(message)} waits for nothing`)
  }

  const unsentIds = tab.withStatus("unsent").map(({ id }) => id)
  const respondedIds = open.map(({ toolCallId }) => toolCallId).filter(id => responses.has(id))
  const summarize = messages =>
    messages
      .filter(({ id }) => !unsentIds.includes(id))
      .map(({ id, parts }) => {
        const words = parts.map(({ type, text, toolCallId, state }) => {
          if (!toolCallId) return text ?? type
          return respondedIds.includes(toolCallId) ? toolCallId : `${toolCallId} ${state}`
        })
        return `${id}: ${words.join(", ")}`
      })
  const [shown, expected] = [tab.chat.messages, stored].map(summarize)
  const texts = [shown, expected].map(lines => lines.join("\n"))
  assert.deepEqual(shown, expected, `${tab.name} shows\n${texts.join("\nand not\n")}`)

  assert(!tab.transport.shouldContinue(tab.chat), `${tab.name} has not sent its responses`)
}

/** Replays the stored messages, and accounts for everything that a user has typed. */
export function checkHistory(events, tabs, scenario) {
  const chat = []
  const storedTexts = []
  for (const { payload, metadata } of events) {
    const { position, message } = payload
    const run = scenario.backend.runs.get(metadata.starcite_run)
    const removed = chat.splice(position)
    checkRemoval(removed, message, run)
    if (message.role === "assistant") checkDenials(payload, removed[0], scenario)

    const isCopy =
      message.role === "user" && removed[0] && textOf(removed[0].message) === textOf(message)
    if (message.role === "user" && !isCopy) {
      assert(!storedTexts.includes(textOf(message)), `${textOf(message)} is stored twice`)
      storedTexts.push(textOf(message))
      if (removed.length === 0) checkEndedCalls(chat.at(-1), textOf(message), scenario)
    }
    chat.push(payload)
  }
  checkOrder(storedTexts, scenario)

  const keptTexts = tabs
    .flatMap(tab => [...tab.transport.getState().queued, ...tab.withStatus("unsent")])
    .map(textOf)
  const currentTexts = chat.flatMap(({ message }) =>
    message.role === "user" ? textOf(message) : [],
  )
  for (const { text, takenBy } of scenario.typed.values()) {
    assert(storedTexts.includes(text) || keptTexts.includes(text) || takenBy, `${text} is lost`)
    assert(!(currentTexts.includes(text) && keptTexts.includes(text)), `${text} is shown twice`)
  }
}

/** Only an edit or a regeneration removes a stored question. */
function checkRemoval(removed, message, { action }) {
  const questions = removed.map(put => put.message).filter(({ role }) => role === "user")
  const lost = questions.filter(one => one.id !== message.id || textOf(one) !== textOf(message))
  const mayRemove = ["edit", "regenerate"].includes(action?.kind)
  assert(mayRemove || lost.length === 0, `${action?.kind} has removed ${lost.map(textOf)}`)
}

/** In an answer that was not interrupted, only Deny denies a call. */
function checkDenials({ message, status }, previous, { responses }) {
  // A partial copy that the route has not completed was interrupted too.
  const isInterrupted = status ? status !== "done" : previous?.partial
  if (isInterrupted) return
  const wasDenied = call => call.approval?.approved === false
  const earlier = callsOf(previous?.message).filter(wasDenied)
  for (const { toolCallId } of callsOf(message).filter(wasDenied)) {
    const isDecided = responses.get(toolCallId)?.includes("deny")
    const isOld = earlier.some(call => call.toolCallId === toolCallId)
    assert(isDecided || isOld, `nobody has denied ${toolCallId}`)
  }
}

/**
 * A message ends the open calls before it. Its user must have typed it, or a later message, while the
 * page showed them. Without the queue, a message is meant to end the answer, as Stop does.
 */
function checkEndedCalls(answer, text, { typed, usesQueue }) {
  if (!usesQueue || !answer || answer.partial) return
  const open = callsOf(answer.message).filter(isOpen)
  const { page, number, isRetried } = typed.get(text)
  const isRelease = other =>
    other.page === page &&
    (other.number >= number || other.isRetried || isRetried) &&
    hasSeen(other, open)
  assert([...typed.values()].some(isRelease), `${text} has ended the unseen ${open.map(keyOf)}`)
}

function checkOrder(storedTexts, { typed }) {
  const newest = new Map()
  for (const { text, page, number, isEdit, isRetried } of storedTexts.map(text =>
    typed.get(text),
  )) {
    if (isEdit || isRetried) continue
    assert(number > (newest.get(page) ?? -1), `${text} is stored after a later message of its tab`)
    newest.set(page, number)
  }
}
