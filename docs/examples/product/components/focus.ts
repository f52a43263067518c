import { useEffect } from "react"

export const COMPOSER_ID = "composer"

export function focusComposer() {
  document.getElementById(COMPOSER_ID)?.focus()
}

/** Stop, Approve and other buttons vanish when they are pressed. The composer then takes the focus. */
export function useFocusFallback() {
  useEffect(() => {
    // On a touch screen, the focus would open the keyboard.
    if (matchMedia("(pointer: coarse)").matches) return
    let focused: Element | null = null
    const listening = new AbortController()
    const { signal } = listening
    addEventListener("focusin", () => (focused = document.activeElement), { signal })
    // A user who clicks into the text, or selects some, wants no focus.
    addEventListener("pointerup", () => (focused = document.activeElement), { signal })

    const observer = new MutationObserver(() => {
      if (focused?.isConnected === false && document.activeElement === document.body)
        focusComposer()
    })
    observer.observe(document.body, { childList: true, subtree: true })
    return () => {
      listening.abort()
      observer.disconnect()
    }
  }, [])
}
