/** Takes files and commands out of the documents. */
import { join } from "node:path";
import { blocksOf, pageAt } from "../unit/docs/pages.ts";

/** The first fenced block of the page that contains `part`, and is not output. */
export function blockWith(path: string, part: string): string {
  const block = blocksOf(pageAt(path)).find(({ info, text }) => !info.includes("output") && text.includes(part));
  if (block === undefined) throw new Error(`${path} has no block with "${part}"`);
  return block.text;
}

/** The block of an example's README that contains `part`, without the installation of packages. */
export function exampleCommands(folder: string, part: string): string {
  return blockWith(join("examples", folder, "README.md"), part)
    .replaceAll(/^(?:apt-get|npm) install .*\n/gm, "")
    .trimEnd();
}
