import js from "@eslint/js"
import globals from "globals"

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: { ...globals["shared-node-browser"] } },
    rules: { curly: ["error", "multi-line"] },
  },
  { files: ["scripts/**", "test/**"], languageOptions: { globals: globals.node } },
]
