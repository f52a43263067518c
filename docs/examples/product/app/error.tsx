"use client"

export default function ErrorPage() {
  return (
    <main className="centered">
      <h1>The chat is unavailable</h1>
      <p>Your chats are safe. Please try again in a moment.</p>
      <button onClick={() => location.reload()}>Retry</button>
    </main>
  )
}
