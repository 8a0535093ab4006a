/** Takes files and commands out of the documents. */
import { blocksOf, pageAt } from "../unit/docs/pages.ts";

/** The first fenced block of the page that contains `part`, and is not output. */
export function blockWith(path: string, part: string): string {
  const block = blocksOf(pageAt(path)).find(({ info, text }) => !info.includes("output") && text.includes(part));
  if (block === undefined) throw new Error(`${path} has no block with "${part}"`);
  return block.text;
}
