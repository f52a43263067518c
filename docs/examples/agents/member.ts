// What a member's page does in the team's chat.
import type { Page, Session } from "starcite"
import { asMember, backend, team } from "./team.ts"

const [user, command, argument] = process.argv.slice(2)
const chat = asMember(user).session("ses_release")
const call = Number(argument)

async function* read(shown: Parameters<Session["events"]>[0]) {
  for (let cursor: number | null = 0; cursor !== null; ) {
    const page: Page = await chat.events({ ...shown, cursor, limit: 1000 })
    yield* page.events
    cursor = page.next_cursor
  }
}

if (command === "say") {
  await backend.open(chat.id, { owner: team, metadata: { agent: "coder" } })
  await chat.append("message", { text: argument })
} else if (command === "approve" || command === "refuse") {
  await chat.append("approval", { call, isApproved: command === "approve" })
} else if (command === "show") {
  for await (const { seq, actor, type, payload } of read({ excludeTypes: ["tool.output", "task.*"] })) {
    console.log(seq, actor, type, JSON.stringify(payload).slice(0, 160))
  }
} else if (command === "review") {
  for await (const { actor, payload } of read({ types: [`task.${call}.token`], join: "text", joinAcross: true })) {
    if (actor === "agent:coder") console.log(payload.text)
  }
} else if (command === "output") {
  for await (const { actor, payload } of read({ types: ["tool.result"] })) {
    if (actor !== "agent:coder" || payload.call !== call) continue
    for (const seq of payload.parts as number[]) {
      const { events } = await chat.events<{ text?: string }>({ cursor: seq - 1, limit: 1 })
      process.stdout.write(events[0].payload.text ?? "")
    }
  }
} else {
  throw new Error("Usage: member.ts USER say TEXT | show | approve SEQ | refuse SEQ | review SEQ | output SEQ")
}
