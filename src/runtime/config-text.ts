/**
 * Configuration files as editors save them: encodings, and characters that look like others but that YAML does not treat
 * like them. Pure.
 */

/** Decodes UTF-8, and UTF-16 with or without a byte order mark, as YAML 1.2 section 5.2 describes. A CR alone ends a line, too. */
export function decodeConfigText(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes).replace(/\r(?!\n)/g, "\n");
}

/** Without a mark, UTF-16 shows by a zero byte in the first character, which is always ASCII in a configuration. */
function encodingOf([first, second]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return "utf-16le";
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return "utf-16be";
  return "utf-8";
}

export interface Lookalike {
  readonly offset: number;
  /** Names the character and its replacement. */
  readonly message: string;
}

const lookalikes: readonly (readonly [pattern: RegExp, name: string, replacement: string])[] = [
  [/[\u00a0\u2007\u202f]/, "a no-break space", "a normal space"],
  [/[\u2000-\u2006\u2008-\u200a\u3000]/, "a typographic space", "a normal space"],
  [/[\u200b\ufeff]/, "an invisible character", "nothing"],
  [/[\u201c-\u201f\u2018-\u201b]/, "a typographic quotation mark", "a straight one"],
  [/\uff1a/, "a full-width colon", "a normal colon"],
  [/\ufffd/, "a character that is not UTF-8", "the right one, and save the file as UTF-8"],
];

/** Maximum number of lines that are reported. */
const lookalikesMax = 10;

/** The first such character of each line, except in comments. */
export function findLookalikes(text: string): readonly Lookalike[] {
  const found: Lookalike[] = [];
  let offset = 0;
  for (const line of text.split("\n")) {
    const content = line.replace(/(^|\s)#.*$/, "");
    const first = lookalikes
      .map(([pattern, name, replacement]) => ({ at: content.search(pattern), name, replacement }))
      .filter(({ at }) => at >= 0)
      .sort((a, b) => a.at - b.at)[0];
    if (first !== undefined) {
      const code = content.charCodeAt(first.at).toString(16).toUpperCase().padStart(4, "0");
      const message = `the line contains ${first.name} (U+${code}): replace it by ${first.replacement}`;
      found.push({ offset: offset + first.at, message });
    }
    if (found.length === lookalikesMax) break;
    offset += line.length + 1;
  }
  return found;
}
