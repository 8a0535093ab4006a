/** Part of `npm run generate`: rewrites the generated blocks of the reference pages. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../files.ts";
import { withBlocks } from "../generated-blocks.ts";
import { referencePages } from "./pages.ts";

for (const [path, blocks] of referencePages) {
  const file = join(repositoryRoot, path);
  writeFileSync(file, withBlocks(readFileSync(file, "utf8"), await blocks()));
}
