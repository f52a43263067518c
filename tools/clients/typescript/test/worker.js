// A Cloudflare Worker that writes an answer, whose last 20 words follow the start of an upload.
import { Starcite } from "./starcite.js"

export default {
  async fetch(request) {
    if (request.method === "GET") return new Response()
    const { url, options } = await request.json()
    const bodies = []
    const recording = (url, init) => (
      url.includes("/append?run=") && bodies.push(typeof init.body),
      fetch(url, init)
    )
    async function* model() {
      for (let left = 20; 0 < left; left -= bodies.length) {
        yield new Promise(resolve => setTimeout(resolve, 20, "word "))
      }
    }
    const chat = await new Starcite(url, {
      ...options,
      fetch: recording,
      silenceMs: 600_000,
    }).create()
    return Response.json({ id: chat.id, text: await chat.run(run => run.pipe(model())), bodies })
  },
}
