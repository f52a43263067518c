import { useEffect, useLayoutEffect, useRef, useState, type ReactNode } from "react"
import { IconButton } from "./icon.tsx"

type Props = { firstId?: string; sentCount: number; children: ReactNode }

/**
 * The style `column-reverse` puts the origin at the end. The browser therefore opens a chat there
 * before any script runs, and follows an answer until the user scrolls up.
 */
export function Scroller({ firstId, sentCount, children }: Props) {
  const scroller = useRef<HTMLDivElement>(null)
  const [isAtEnd, setAtEnd] = useState(true)
  useEffect(() => {
    if (sentCount > 0) scroller.current?.scrollTo({ top: 0 })
  }, [sentCount])
  // The browser's scroll anchoring would hold the top of the list in place when older messages arrive.
  useLayoutEffect(() => {
    const { style } = scroller.current!
    style.overflowAnchor = "none"
    requestAnimationFrame(() => requestAnimationFrame(() => (style.overflowAnchor = "")))
  }, [firstId])
  return (
    <div className="scroll-area">
      <div
        ref={scroller}
        className="scroller"
        onScroll={event => setAtEnd(event.currentTarget.scrollTop > -100)}
      >
        <div className="column">{children}</div>
      </div>
      {!isAtEnd && (
        <IconButton
          icon="down"
          label="Latest"
          onClick={() => scroller.current?.scrollTo({ top: 0 })}
        />
      )}
    </div>
  )
}
