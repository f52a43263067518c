#!/bin/sh
# Checks a copy of docs/examples in the working directory. lint.rs sets the variables.
set -eu
cp -r "$REPOSITORY/docs/examples" .
ln -s "$PROVIDER_MODULES" node_modules
cd examples

node "$LINTER_MODULES/oxlint/bin/oxlint" --deny-warnings ./*.mjs ./*/*.mjs ./*/*.jsx ./*/*.ts product use-chat
mkdir -p node_modules/starcite
ln -s "$CLIENT_MODULES/@types" node_modules/@types
client=$REPOSITORY/tools/clients/typescript
cp -r "$client/package.json" "$client/src" "$client/types" node_modules/starcite
node "$CLIENT_MODULES/prettier/bin/prettier.cjs" --config "$client/.prettierrc.json" --check product "!**/*.md"
# Next.js checks the types of product when it builds it.
node "$CLIENT_MODULES/typescript7/bin/tsc" -p .

python3 -m ruff check ./*.py ./*/*.py
python3 -m ruff format --check ./*.py ./*/*.py
export MYPYPATH="$REPOSITORY/tools/clients/python"
# Two folders have a module named `agent`.
python3 -m mypy tutorial
python3 -m mypy --exclude '^tutorial/' .
