// The server serves the demo chat's renderer under this name.
export class Markdown {
  constructor(root: Element)
  write(text: string): void
  end(note?: string): void
}
