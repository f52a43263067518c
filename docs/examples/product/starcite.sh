#!/bin/sh
# Starts a local Starcite server that requires tokens, and writes its URL and a backend token to
# .env.local. The chats and the server's secret stay in .starcite.
set -eu
umask 077
port=${1:-4000}

mkdir -p .starcite
if [ ! -f .starcite/server.env ]; then
  secret=$(node -p 'require("node:crypto").randomBytes(32).toString("hex")')
  printf 'STARCITE_AUTH_BACKEND_TOKENS=true\nSECRET_KEY_BASE=%s\n' "$secret" > .starcite/server.env
fi

token=$(starcite token --env-file .starcite/server.env --tenant acme --name backend)
# The file may have other settings, such as a model's API key.
others=$(grep -Esv '^STARCITE_(URL|TOKEN)=' .env.local || true)
printf 'STARCITE_URL=http://127.0.0.1:%s\nSTARCITE_TOKEN=%s\n%s\n' "$port" "$token" "$others" > .env.local

exec starcite serve --env-file .starcite/server.env --bind 127.0.0.1 --port "$port" --data-dir .starcite/data
