/** Replaces the generated parts of a page, and leaves the text between them as it is. Pure. */

/** Gets the present text of the block, and returns its new lines. */
export type Blocks = Readonly<Record<string, (present: string) => readonly string[]>>;

const begin = (name: string): string => `<!-- generated: ${name} -->`;
const end = "<!-- end -->";

/** Throws if the page lacks a block, or has an unknown one. */
export function withBlocks(page: string, blocks: Blocks): string {
  const missing = Object.keys(blocks).find((name) => !page.includes(begin(name)));
  if (missing !== undefined)
    throw new Error(`add these lines to the page where they belong:\n${begin(missing)}\n${end}`);
  return page.replaceAll(new RegExp(`${begin("(.+?)")}(.*?)${end}`, "gs"), (_all, name: string, present: string) => {
    const block = blocks[name];
    if (block === undefined) throw new Error(`remove the block ${begin(name)} from the page`);
    return [begin(name), "", ...block(present), "", end].join("\n");
  });
}

export const code = (text: string): string => `\`${text}\``;
export const row = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
export const header = (...names: readonly string[]): string[] => [row(names), row(names.map(() => "---"))];

/** Adds a capital letter and a full stop. */
export function sentence(text: string): string {
  return text.replace(/^(?!baton)[a-z]/, (letter) => letter.toUpperCase()).replace(/\.?$/, ".");
}
