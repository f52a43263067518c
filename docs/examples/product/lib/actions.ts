"use server"
// Anyone can call a server action with any arguments, so each checks the user and its input.
import { updateMessage } from "starcite/ai"
import { z } from "zod"
import { asUser } from "./starcite.ts"
import { requireUser } from "./user.ts"

async function ownChat(id: string) {
  return asUser(await requireUser()).session(z.string().parse(id))
}

export async function rename(id: string, title: string) {
  const chat = await ownChat(id)
  await chat.update({ title: z.string().min(1).max(200).parse(title) })
}

export async function remove(id: string) {
  const chat = await ownChat(id)
  await chat.delete({ forks: true })
}

export async function like(id: string, messageId: string, isLiked: boolean) {
  const metadata = { isLiked: z.boolean().parse(isLiked) }
  await updateMessage(await ownChat(id), z.string().parse(messageId), { metadata })
}

/** Publishes the chat as it is now, under a secret key. */
export async function share(id: string) {
  const chat = await ownChat(id)
  const fork = await chat.fork({ id: `shared/${crypto.randomUUID()}` })
  await fork.archive() // leaves the sidebar
  await fork.close() // takes no more messages
}

export async function unshare(forkId: string) {
  const fork = await ownChat(z.string().startsWith("shared/").parse(forkId))
  await fork.delete()
}
