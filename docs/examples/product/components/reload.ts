/** Whether the page is reloading because its sign-in has ended. It must not offer to stay then. */
export let isReloadForced = false

export function forceReload() {
  isReloadForced = true
  location.reload()
}
