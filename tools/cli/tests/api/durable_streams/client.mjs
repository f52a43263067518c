// Writes to some streams with the official client, and reads each with another, until all messages came.
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"

const [url, count] = [process.argv[2], Number(process.argv[3])]

async function follow(url, live) {
  const seen = []
  const response = await stream({ url, offset: "-1", live })
  await new Promise((resolve) => {
    response.subscribeJson((batch) => {
      seen.push(...batch.items.map((item) => item.n))
      if (count <= seen.length) resolve()
    })
  })
  return seen
}

async function write(stream, live) {
  const handle = await DurableStream.create({ url: `${url}/${stream}`, contentType: "application/json" })
  const reader = follow(handle.url, live)
  const errors = []
  const producer = new IdempotentProducer(handle, "writer", { onError: (error) => errors.push(String(error)) })
  for (let n = 0; n < count; n++) {
    producer.append(JSON.stringify({ n }))
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
  await producer.flush()
  const seen = await reader
  const wrong = seen.findIndex((n, place) => n !== place)
  if (errors.length || seen.length !== count || wrong !== -1) {
    throw new Error(`${stream}: ${seen.length} messages, wrong at ${wrong}, ${errors}`)
  }
}

await Promise.all(["sse", "long-poll", "sse", "long-poll"].map((live, stream) => write(stream, live)))
console.log("done")
process.exit(0)
