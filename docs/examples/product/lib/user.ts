// Trusts the name in a cookie, without a password. Replace this file with your own sign-in.
import { cookies } from "next/headers"
import { redirect } from "next/navigation"
import { z } from "zod"

export const NAME_PATTERN = String.raw`[\p{L}\p{N}_][\p{L}\p{M}\p{N}_ .'’\-]{0,39}`
// Keyboards encode "é" in two ways, which must name one user.
const Name = z
  .string()
  .regex(new RegExp(`^${NAME_PATTERN}$`, "v"))
  .trim()
  .normalize()

export async function currentUser() {
  return Name.safeParse((await cookies()).get("user")?.value).data
}

export async function requireUser() {
  return (await currentUser()) ?? redirect("/sign-in")
}

export async function signIn(form: FormData) {
  "use server"
  const store = await cookies()
  store.set("user", Name.parse(form.get("user")), { httpOnly: true, sameSite: "lax" })
  redirect("/")
}

export async function signOut() {
  "use server"
  const store = await cookies()
  store.delete("user")
  redirect("/sign-in")
}
