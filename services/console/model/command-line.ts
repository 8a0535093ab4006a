/** Writes the command that does the same as a dialog, and reads options that a person has typed. Pure. */

/** Quoted for a POSIX shell. */
export function commandLine(words: readonly string[]): string {
  const quoted = (word: string): string =>
    /^[\w%+,./:=@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
  return ["baton", ...words.map(quoted)].join(" ");
}

/** `fields`: values by their option; an empty one is left out. `further`: more options, separated by spaces. */
export function optionWords(fields: Readonly<Record<string, string>>, further = ""): readonly string[] {
  const given = Object.entries(fields).flatMap(([option, value]) => (value.trim() ? [option, value.trim()] : []));
  return [...given, ...further.split(/\s+/).filter((word) => word !== "")];
}
