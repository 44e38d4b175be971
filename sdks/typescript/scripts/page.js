import { readFileSync } from "node:fs";

/** The fenced blocks of a Markdown file. `name` is that of the file which the line before a block asks to save it as. */
export function blocksOf(path) {
  const fences = /(?:Save this as `([^`]+)`:\n\n)?^```(\w+)\n(.*?)^```$/gms;
  return [...readFileSync(path, "utf8").matchAll(fences)].map(([, name, language, text]) => ({ name, language, text }));
}
