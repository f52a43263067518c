"use client"
import { createContext, use, useEffect, useState, type ReactNode } from "react"
import { IconButton } from "./icon.tsx"
import { useIsOutage } from "./outage.ts"

const Context = createContext<(text: string) => void>(() => {})

/** Returns a function that tells the user of a failure. */
export function useNotice() {
  return use(Context)
}

/** A notice ends with the user's next action, or with the outage that has caused it. */
export function Notices({ children }: { children: ReactNode }) {
  const [text, setText] = useState("")
  const dismiss = () => setText("")
  const isOutage = useIsOutage()
  useEffect(() => (isOutage ? () => setText("") : undefined), [isOutage])
  return (
    <Context value={setText}>
      <div className="page" onClickCapture={dismiss} onSubmitCapture={dismiss}>
        <div role="status" className="outage">
          {isOutage && "The chat cannot be reached. Reconnecting…"}
        </div>
        {children}
      </div>
      {text && (
        <div role="alert" className="notice">
          {text}
          <IconButton icon="close" label="Dismiss" onClick={dismiss} />
        </div>
      )}
    </Context>
  )
}
