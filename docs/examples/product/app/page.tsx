import { NewChat } from "@/components/new-chat.tsx"
import { requireUser } from "@/lib/user.ts"

export default async function StartPage() {
  await requireUser()
  return <NewChat />
}
