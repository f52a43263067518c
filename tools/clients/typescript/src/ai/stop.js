/**
 * Stops one run for a page, however late the request reaches the server.
 *
 * @import { ChatTail } from "./tail.js"
 * @import { Session } from "../../starcite.js"
 */

/**
 * Resolves when the server has the request, or when the run has ended anyway.
 * @param {Session} session @param {ChatTail} tail @param {number} seq of any event in the run
 */
export async function stopRun(session, tail, seq) {
  const controller = new AbortController()
  const hasEnded = () => (tail.transcript.lastEnd?.seq ?? 0) > seq
  const request = requestStop(session, seq, controller.signal)

  await tail.race(hasEnded, request)
  if (hasEnded()) controller.abort()
  else await request
}

/** `session.stop()` would end any run that is active by now. @param {Session} session @param {number} seq @param {AbortSignal} signal */
async function requestStop(session, seq, signal) {
  const { run } = await session.get({ signal })
  if (!run || run.seq > seq) return
  await session._request("POST", `/runs/${run.run}/stop`, { body: {}, signal })
}
