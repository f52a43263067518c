// Sends a request to the agent.
import { Starcite } from "starcite"

const chat = await new Starcite("http://127.0.0.1:4000").open("ses_trip", { metadata: { agent: "travel" } })
await chat.append("message", { text: "A hotel in Oslo, please" })
