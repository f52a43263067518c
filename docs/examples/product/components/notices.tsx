"use client"
import { createContext, use, useState, type ReactNode } from "react"
import { IconButton } from "./icon.tsx"

const Context = createContext<(text: string) => void>(() => {})

/** Returns a function that tells the user of a failure. */
export function useNotice() {
  return use(Context)
}

export function Notices({ children }: { children: ReactNode }) {
  const [text, setText] = useState("")
  return (
    <Context value={setText}>
      {children}
      {text && (
        <div role="alert" className="notice">
          {text}
          <IconButton icon="close" label="Dismiss" onClick={() => setText("")} />
        </div>
      )}
    </Context>
  )
}
