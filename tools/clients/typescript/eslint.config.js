import js from "@eslint/js"
import globals from "globals"

export default [js.configs.recommended, { languageOptions: { globals: { ...globals["shared-node-browser"] } } },
  { files: ["scripts/**", "test/**"], languageOptions: { globals: globals.node } }]
