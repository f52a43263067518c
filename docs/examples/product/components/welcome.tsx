const QUESTIONS = [
  "Plan a trip, in Markdown",
  "How is the weather in Oslo?",
  "Please book a hotel in Oslo",
  "What is my timeZone?",
]

/** This greeting is no message, because the stored chat would replace it. */
export function Welcome({ onAsk }: { onAsk: (text: string) => void }) {
  return (
    <section className="welcome">
      <h1>How can I help?</h1>
      <p>Answers continue after a reload, and appear in every tab.</p>
      <div>
        {QUESTIONS.map(text => (
          <button key={text} onClick={() => onAsk(text)}>
            {text}
          </button>
        ))}
      </div>
    </section>
  )
}
