// Renders Markdown while it streams. The text never passes through an HTML parser, so HTML in a
// message stays text. Images become links, because loading one would contact another host.
//
// The renderer appends to the page and keeps only an undecided end of the text for the next write.
// Every pattern that looks ahead is bounded, so the work is linear in the length of the text.

/** The start of a line whose kind depends on the next characters. */
const UNDECIDED_LINE = /(?:[-+*_#>|:`~ \t]{0,400}|[ \t]{0,24}(?:\d{1,9}[.)]?|(?:```|~~~).{0,80}))$/y
const UNDECIDED_FENCE = /[ \t`~]{1,80}$/y
const UNDECIDED_SPAN = /(?:[*_~`]{1,3}|[\\!]|!?\[[^[\]\n]{0,300}(?:\](?:\([^\s[]{0,2000})?)?)$/y
const BLANK = /[ \t]*\n/y
const FENCE = /([ \t]{0,24})(`{3,40}|~{3,40})([^`\n]{0,80})\n/y
const RULE = / {0,3}([-*_])(?: ?\1){2,200} ?\n/y
const TABLE_RULE = /\|[-:| ]{1,400}\n/y
const BLOCK = /([ \t]{0,24})(?:(#{1,6}) |([-+*]|\d{1,9}[.)]) |(>) ?|(\|))?/y
const LINK = /!?\[([^[\]\n]{1,300})\]\(((?:[^\s()[]|\([^\s()[]{0,100}\)){1,2000})\)/y
const ESCAPE = /\\([!-/:-@[-`{-~])/y
const MARKER = /\*{1,2}|_{1,2}|~~|`{1,3}/y
const PLAIN = /[^][^\n\\*_~`![|]*/y
const LINE = /[^\n]*\n?/y
const TAGS = { "*": "em", _: "em", "**": "strong", __: "strong", "~~": "del" }

export class Markdown {
  #root
  #text = ""
  #position = 0
  #previous = "\n"
  /** Shows the words of the undecided text until the next write. */
  #preview = new Text()
  /** The open paragraph, list item, quote or table. */
  #block
  /** The element that receives the current line. */
  #line
  #fence
  #lists = []
  #spans = []
  /** Whether the text has ended early, so that an open span was meant to close. */
  #isCut = false

  /** @param {Element} root */
  constructor(root) {
    this.#root = root
  }

  /** Renders the next part of the text. @param {string} text */
  write(text) {
    this.#preview.remove()
    this.#text += String(text ?? "").replaceAll("\r", "")
    while (this.#position < this.#text.length) {
      const isDecided = this.#fence ? this.#code() : this.#line ? this.#inline() : this.#startLine()
      if (!isDecided) break
      this.#previous = this.#text[this.#position - 1] ?? this.#previous
    }
    this.#text = this.#text.slice(this.#position)
    this.#position = 0
    this.#preview.data = this.#text.replace(/^!?\[|\].*/g, "")
    if (/^[^`~]*[\p{L}\p{N}]/u.test(this.#preview.data)) this.#parent.append(this.#preview)
  }

  /** Renders the undecided rest. @param {string} [note] says why the text has ended early */
  end(note) {
    this.#isCut = Boolean(note)
    this.write("\n")
    if (note) add(this.#root, "small").append(note)
  }

  get #parent() {
    return this.#spans.at(-1)?.element ?? this.#line ?? this.#root
  }

  #peek(pattern) {
    pattern.lastIndex = this.#position
    return pattern.exec(this.#text)
  }

  #take(pattern) {
    const match = this.#peek(pattern)
    if (match) this.#position += match[0].length
    return match
  }

  #code() {
    const { element, marker, indent } = this.#fence
    const isLineStart = this.#previous === "\n"
    if (isLineStart && this.#peek(UNDECIDED_FENCE)) return false
    const [line] = this.#take(LINE)
    const isClosing = line.trim().startsWith(marker) && /^\s*[`~]+\s*$/.test(line)
    if (isLineStart && isClosing) this.#fence = undefined
    else element.append(isLineStart && line.startsWith(indent) ? line.slice(indent.length) : line)
    return true
  }

  #startLine() {
    if (this.#peek(UNDECIDED_LINE)) return false
    if (this.#block?.localName === "table" && this.#take(TABLE_RULE)) return true
    const open = this.#block
    this.#block = undefined
    if (this.#take(BLANK)) return true
    if (this.#take(RULE)) {
      this.#lists = []
      add(this.#root, "hr")
      return true
    }
    const fence = this.#take(FENCE)
    if (fence) {
      const [, indent, marker] = fence
      this.#fence = { element: add(add(this.#container(indent), "pre"), "code"), marker, indent }
      return true
    }
    const [, indent, heading, bullet, quote, row] = this.#take(BLOCK)
    if (bullet) {
      this.#line = this.#block = this.#item(indent, bullet)
    } else if (heading) {
      this.#line = add(this.#container(indent), `h${Math.min(heading.length + 1, 6)}`)
    } else if (row) {
      this.#block = open?.localName === "table" ? open : add(this.#container(indent), "table")
      this.#line = add(add(this.#block, "tr"), this.#block === open ? "td" : "th")
    } else {
      const tag = quote ? "blockquote" : "p"
      const continues = open?.localName === tag || (open?.localName === "li" && !quote)
      if (continues) add(open, "br")
      this.#line = this.#block = continues ? open : add(this.#container(indent), tag)
    }
    return true
  }

  /** Closes the lists that a line with this indent leaves, and returns the line's parent. */
  #container(indent) {
    this.#lists = this.#lists.filter(list => list.depth < indent.length)
    return this.#lists.at(-1)?.element.lastChild ?? this.#root
  }

  #item(indent, bullet) {
    const [depth, tag] = [indent.length, bullet.length > 1 ? "ol" : "ul"]
    const open = this.#lists.find(list => list.depth === depth && list.element.localName === tag)
    const parent = this.#container(indent)
    const element = open?.element ?? add(parent, tag)
    if (!open && tag === "ol") element.start = parseInt(bullet)
    this.#lists.push({ depth, element })
    return add(element, "li")
  }

  #inline() {
    const isCode = this.#parent.localName === "code"
    const link = !isCode && this.#take(LINK)
    if (link) {
      this.#link(link)
      return true
    }
    if (this.#peek(UNDECIDED_SPAN)) return false
    const escape = !isCode && this.#take(ESCAPE)
    const next = this.#text[this.#position]
    if (escape) this.#parent.append(escape[1])
    else if (next === "\n") this.#endLine()
    else if (next === "|" && !isCode && this.#block?.localName === "table") this.#nextCell()
    else if (this.#peek(MARKER)) this.#marker(isCode)
    else this.#parent.append(this.#take(PLAIN)[0])
    return true
  }

  #link([source, label, href]) {
    if (!/^https?:\/\//i.test(href)) return this.#parent.append(source)
    const link = add(this.#parent, "a")
    Object.assign(link, { href, target: "_blank", rel: "noopener noreferrer" })
    link.append(label.replace(/^[*`]+|[*`]+$/g, ""))
  }

  #marker(isCode) {
    const open = this.#spans.at(-1)?.marker
    const follows = /\S/.test(this.#previous)
    let [marker] = this.#peek(MARKER)
    // `***` closes the inner emphasis first.
    if (open === "*" && follows && this.#text.startsWith("***", this.#position)) marker = open
    this.#position += marker.length
    const next = this.#text[this.#position] ?? " "
    const tag = TAGS[marker] ?? "code"
    // An underscore inside a word, as in `last_seq`, is text.
    const isInWord = neighbor => marker[0] === "_" && /[\p{L}\p{N}]/u.test(neighbor)
    const closes = marker === open && (isCode || (follows && !isInWord(next)))
    const opens = !isCode && (tag === "code" || (/\S/.test(next) && !isInWord(this.#previous)))
    if (closes) this.#spans.pop()
    else if (!opens || this.#spans.some(span => span.marker === marker)) this.#parent.append(marker)
    else this.#spans.push({ marker, element: add(this.#parent, tag) })
  }

  #nextCell() {
    this.#position++
    this.#revertSpans()
    this.#line = add(this.#line.parentNode, this.#line.localName)
  }

  #endLine() {
    this.#position++
    this.#revertSpans()
    // The bar at the end of a row starts no cell.
    if (this.#block?.localName === "table" && !this.#line.textContent.trim()) this.#line.remove()
    this.#line = undefined
  }

  /** A marker that its line does not close was text, as in `2*3`. */
  #revertSpans() {
    for (const { marker, element } of this.#spans.splice(0).reverse()) {
      if (this.#isCut && marker === "**") continue
      element.before(marker)
      while (element.firstChild) element.before(element.firstChild)
      element.remove()
    }
  }
}

function add(parent, tag) {
  return parent.appendChild(document.createElement(tag))
}
