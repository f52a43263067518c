// Runs in the demo's page. Each text must render alike, whatever the size of its parts.
import("/demo/markdown.js").then(({ Markdown }) => {
  const link = (href, label) =>
    `<a href="${href}" target="_blank" rel="noopener noreferrer">${label}</a>`
  const cases = [
    ["a **b** *c* ~~d~~ `*e*`",
      "<p>a <strong>b</strong> <em>c</em> <del>d</del> <code>*e*</code></p>"],
    ["***a*** _b_", "<p><strong><em>a</em></strong> <em>b</em></p>"],
    ["2*3, last_seq_max, \\*a\\* [1]!", "<p>2*3, last_seq_max, *a* [1]!</p>"],
    ["# A\r\nb\nc\n\n> d\n\n---\n42",
      "<h2>A</h2><p>b<br>c</p><blockquote>d</blockquote><hr><p>42</p>"],
    ["- a\n  - b\n- c", "<ul><li>a<ul><li>b</li></ul></li><li>c</li></ul>"],
    ["2. a\n\n3. b", '<ol start="2"><li>a</li><li>b</li></ol>'],
    ["```js\n<b>*a*\n\n```\nb", "<pre><code>&lt;b&gt;*a*\n\n</code></pre><p>b</p>"],
    ["|a|b|\n|-|-|\n|c|d|",
      "<table><tr><th>a</th><th>b</th></tr><tr><td>c</td><td>d</td></tr></table>"],
    ["<img src=x onerror=f()> &amp;", "<p>&lt;img src=x onerror=f()&gt; &amp;amp;</p>"],
    ["[a](https://a.test/b_(c))", `<p>${link("https://a.test/b_(c)", "a")}</p>`],
    ["![a](http://a.test/b.png)", `<p>${link("http://a.test/b.png", "a")}</p>`],
    ["[a](javascript:f()) [b](//a.test)", "<p>[a](javascript:f()) [b](//a.test)</p>"],
  ]
  const failures = []
  for (const [text, expected] of cases) {
    for (let size = 1; size <= text.length; size++) {
      const root = document.createElement("div")
      const markdown = new Markdown(root)
      for (let at = 0; at < text.length; at += size) markdown.write(text.slice(at, at + size))
      markdown.end()
      if (root.innerHTML !== expected) failures.push({ text, size, html: root.innerHTML })
    }
  }

  const stopped = document.createElement("div")
  const cut = new Markdown(stopped)
  cut.write("2*3 **a b")
  cut.end("(stopped)")
  if (stopped.innerHTML !== "<p>2*3 <strong>a b</strong></p><small>(stopped)</small>") {
    failures.push({ stopped: stopped.innerHTML })
  }

  // Streaming shows no markers and replaces nothing, so it neither flickers nor repeats work.
  const root = document.createElement("div")
  const markdown = new Markdown(root)
  const observer = new MutationObserver(() => {})
  observer.observe(root, { childList: true, subtree: true, characterData: true })
  for (const character of "- **bold** and `code` ".repeat(20)) {
    markdown.write(character)
    if (/[*`]/.test(root.textContent)) failures.push({ marker: root.textContent })
  }
  if (observer.takeRecords().some(change => !change.addedNodes.length)) failures.push("replaced")
  window.failures = failures
})
