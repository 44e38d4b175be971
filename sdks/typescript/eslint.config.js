import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import tseslint from "typescript-eslint";

// These have packages of their own, which only `tasks test-shop` installs. It also checks their types.
export const APART = ["examples/shop/**/*.ts", "test/orms/**/*.ts"];

export default defineConfig(
  { ignores: ["target", "examples/shop/dist"] },
  js.configs.recommended,
  { files: APART, extends: [tseslint.configs.recommended] },
  {
    files: ["**/*.ts"],
    ignores: APART,
    extends: [tseslint.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { project: "./tsconfig.json", tsconfigRootDir: import.meta.dirname } },
    rules: {
      "@typescript-eslint/switch-exhaustiveness-check": ["error", { considerDefaultExhaustiveForUnions: true }],
      // The runner of node:test awaits its tests itself.
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: ["test", "describe", "it"] }] },
      ],
    },
  },
);
