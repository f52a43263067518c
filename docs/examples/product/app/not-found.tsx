import Link from "next/link"

export default function NotFound() {
  return (
    <main className="centered">
      <h1>There is no such chat</h1>
      <p>It was deleted, is no longer shared, or belongs to another user.</p>
      <Link href="/">Start a new chat</Link>
    </main>
  )
}
