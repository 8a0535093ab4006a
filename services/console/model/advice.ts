/** Finds the commands in a message, which is plain text and may come from another version of baton. Pure. */

export interface Passage {
  readonly text: string;
  readonly isCommand: boolean;
}

/** Two spaces, or punctuation at the end of a word. An IPv6 address may end with two colons. */
const end = String.raw` {2}| ?(?:[.,;]|(?<!:):)(?:\s|$)|$`;
/** Words with which a sentence goes on after a command that has no marks around it. */
const prose = "again|and|at|first|for|here|if|in|lists|names|on|only|or|says|shows|there|to|until|when|with";

/** `names`: the words that may follow `baton`, which is also the subject of sentences. */
export function passagesOf(message: string, names: readonly string[]): readonly Passage[] {
  const start = String.raw`baton (?:${names.join("|")})(?![\w-])`;
  const forms = [
    `["\`](${start}[^"\`]*)["\`]`,
    String.raw`(?<=\S ) (\S.*?)(?=${end})`,
    String.raw`\b(${start}.*?)(?=${end}|\)| \(| (?:${prose})(?: |${end}))`,
  ];
  const passages: Passage[] = [];
  const pattern = new RegExp(forms.join("|"));
  let rest = message;
  for (let found = pattern.exec(rest); found !== null; found = pattern.exec(rest)) {
    passages.push(
      { text: rest.slice(0, found.index), isCommand: false },
      { text: found.slice(1).join(""), isCommand: true },
    );
    rest = rest.slice(found.index + found[0].length).replace(/^ +/, " ");
  }
  return [...passages, { text: rest, isCommand: false }].filter(({ text }) => text !== "");
}
