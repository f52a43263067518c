/** Appends with the TypeScript client. `bench/src/scenario/libraries.rs` has the protocol. */
import process from "node:process"

import { Starcite } from "../../tools/clients/typescript/starcite.js"

const [url = "", count] = process.argv.slice(2)
const appends = Number(count)
const chat = await new Starcite(url).create()

async function append() {
  for (let n = 0; n < appends; n++) await chat.append("message", { text: "Hello", n })
}

await append()
const [cpu, start] = [process.cpuUsage(), performance.now()]
await append()
const { user, system } = process.cpuUsage(cpu)
console.log(JSON.stringify([(user + system) / appends, (1000 * (performance.now() - start)) / appends]))
