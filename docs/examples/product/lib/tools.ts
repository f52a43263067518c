import { tool } from "ai"
import { z } from "zod"

export const tools = {
  weather: tool({
    description: "Gets the weather in a city",
    inputSchema: z.object({ city: z.string() }),
    execute: ({ city }) => `It rains in ${city}.`,
  }),
  book: tool({
    description: "Books a hotel in a city",
    inputSchema: z.object({ city: z.string() }),
    execute: ({ city }) => `Booked a hotel in ${city}.`,
  }),
  // Without `execute`, the page provides the output.
  timeZone: tool({
    description: "Gets the user's time zone",
    inputSchema: z.object({}),
    outputSchema: z.string(),
  }),
}
