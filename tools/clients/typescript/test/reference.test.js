import assert from "node:assert/strict"
import { readFile } from "node:fs/promises"
import { test } from "node:test"
import { page, reference } from "../scripts/reference.js"

test("the manual's reference describes the declarations", async () => {
  assert.ok(
    (await readFile(page, "utf8")) === reference(),
    `${page} is out of date: npm run reference writes it`,
  )
})
