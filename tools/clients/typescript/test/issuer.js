// An issuer, as docs/reference/auth.md describes it, and a server that trusts it.
import { createSign, generateKeyPairSync } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:http"
import { serve } from "./server.js"

/** A ready server that requires tokens. `sign` returns a token of the backend. */
export async function serveWithTokens(test, env = {}) {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 })
  const keys = JSON.stringify({
    keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1", use: "sig", alg: "RS256" }],
  })
  const issuer = createServer((_, response) => response.end(keys)).listen(0, "127.0.0.1")
  await once(issuer, "listening")
  test.after(() => issuer.close())

  function sign(seconds, claims = {}) {
    const text = [
      { alg: "RS256", kid: "1" },
      {
        iss: "https://issuer.example",
        aud: "starcite-api",
        exp: Math.floor(Date.now() / 1000) + seconds,
        tenant_id: "acme",
        sub: "service:backend",
        scopes: [
          "session:create",
          "session:read",
          "session:append",
          "session:delete",
          "auth:issue",
        ],
        ...claims,
      },
    ]
      .map(part => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".")
    return `${text}.${createSign("sha256").update(text).sign(privateKey, "base64url")}`
  }

  const server = await serve(test, {
    env: {
      STARCITE_AUTH_MODE: "jwt",
      STARCITE_AUTH_JWT_ISSUER: "https://issuer.example",
      STARCITE_AUTH_JWT_AUDIENCE: "starcite-api",
      STARCITE_AUTH_JWT_REACH: "own",
      STARCITE_AUTH_JWT_LEEWAY_SECONDS: "0",
      STARCITE_AUTH_JWKS_URL: `http://127.0.0.1:${issuer.address().port}/jwks.json`,
      SECRET_KEY_BASE: "0123456789abcdef0123456789abcdef0123456789abcdef",
      ...env,
    },
  })
  await server.ready()
  return { server, sign }
}
