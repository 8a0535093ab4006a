/** Decides whether a command has printed what a page shows. Pure. */

/** The parts of a line that differ between runs, each with its replacement. The order matters. */
const varying: readonly (readonly [RegExp, string])[] = [
  [/\b\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z?)?|\b\d\d:\d\d:\d\d(?:\.\d+)?\b/g, "<time>"],
  [/\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b|\b[re][\da-z]+-[\da-f]{10}\b|\b[\da-f]{16,}\b/gi, "<id>"],
  [/(?<![\w.])(?:\d+(?:\.\d+)? ?(?:ms|[smhd]))+\b/g, "<duration>"],
  [/(?<![\w.])\d+(?:\.\d+)? (?:[kKMGT]i?)?B\b/g, "<size>"],
  [/(?<![\w.])v?\d+\.\d+\.\d+(?!\.?\d)/g, "<version>"],
  [/(?<=cluster baton-)\w+/g, "<id>"],
  // An IPv4 address, a port such as tcp/443, and the digit of a name such as lb1 must stay the same.
  [/(?<![\w.]|(?:tcp|udp)\/)\d+(?:,\d{3})*(?:\.\d+)?(?!\.?\d|\w)/g, "<number>"],
  [/\s+/g, " "],
  [/(<number> (?:(?:old|new|open|TCP|UDP) )*[a-z]+?)(?:s?ses|ss|s)?\b/g, "$1"],
];

const linesOf = (text: string): string[] =>
  text
    .split("\n")
    .map((line) => varying.reduce((rest, [part, name]) => rest.replaceAll(part, name), line).trim())
    .filter((line) => line !== "");

/** A line `...` of `shown` stands for any number of lines, and `…` for any part of one line. Empty lines don't count. */
export function isSameOutput(shown: string, printed: string): boolean {
  const literal = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const patternOf = (line: string): string =>
    line === "..." ? "(?:.*\\n)*?" : `${line.split(/ ?… ?/).map(literal).join(".*")}\\n`;
  const lines = linesOf(printed).map((line) => `${line}\n`);
  return new RegExp(`^${linesOf(shown).map(patternOf).join("")}$`).test(lines.join(""));
}
