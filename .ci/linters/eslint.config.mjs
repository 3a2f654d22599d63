// The recommended rules for JavaScript and TypeScript, in browsers and in Node.js.
import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  // The second pattern matches scripts that have a shebang line and no extension.
  { files: ["**/*.{js,jsx,mjs,cjs}", "**/!(*.*)"] },
  js.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
