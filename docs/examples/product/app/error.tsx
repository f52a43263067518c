"use client"

export default function ErrorPage() {
  return (
    <main className="centered">
      <h1>The chat is unavailable</h1>
      <p>The log of the backend has the cause.</p>
      <button onClick={() => location.reload()}>Retry</button>
    </main>
  )
}
