import { StarciteError } from "starcite"

const UNREACHABLE = "The chat could not be reached. Check your connection, and try again."
const TOO_LARGE = "The message is too large."
const DELETED = "This chat was deleted."

const TEXTS: Record<string, string | undefined> = {
  chat_changed: "The chat has changed in another tab. Check it, and try again.",
  client_closed: "You are signed out.",
  forbidden_session: "This chat belongs to another user.",
  no_answer: UNREACHABLE,
  no_token: UNREACHABLE,
  payload_too_large: TOO_LARGE,
  queue_full: "Too many messages are waiting. Try again after the next answer.",
  session_deleted: DELETED,
  session_not_found: DELETED,
}

/** An error in a user's words. Its own message is for developers. */
export function explain(error: unknown) {
  // `fetch` reports a network failure in this way.
  if (error instanceof TypeError) return UNREACHABLE
  if (!(error instanceof StarciteError)) return "The answer has failed. Please try again."
  if (error.status === 401) return "Your sign-in has ended. Reload the page."
  if (error.status === 413) return TOO_LARGE
  return TEXTS[error.code] ?? "Something went wrong. Please try again."
}
