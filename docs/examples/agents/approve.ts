// Approves the tool call whose `call_id` is the argument.
import { Starcite } from "starcite"

const call = process.argv[2]
if (!call) throw new Error("Usage: node approve.ts CALL_ID")
const chat = new Starcite("http://127.0.0.1:4000").session("ses_trip")
await chat.append("approval", { call, isApproved: true }, { key: call })
