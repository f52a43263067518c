// Trusts the name in a cookie, without a password. Replace this file with your own sign-in.
import { cookies } from "next/headers"
import { redirect } from "next/navigation"
import { z } from "zod"

const Name = z.string().regex(/^\w{1,40}$/)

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
