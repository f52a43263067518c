import type { UIMessage } from "ai"

export function Sources({ message }: { message: UIMessage }) {
  const sources = message.parts.filter(
    part => part.type === "source-url" || part.type === "source-document",
  )
  if (sources.length === 0) return null
  return (
    <div className="sources">
      Sources
      <ol>
        {sources.map((source, index) => (
          <li key={index}>
            {source.type === "source-url" ? (
              <a href={source.url} target="_blank" rel="noreferrer">
                {source.title ?? source.url}
              </a>
            ) : (
              source.title
            )}
          </li>
        ))}
      </ol>
    </div>
  )
}
