/** Options that are given more than once. Those with lists collect the values. For all others only the last counts. */
import type { Command } from "commander";

/** For an option whose value is a list with commas, which the command splits itself. */
export function commaList(text: string, earlier?: string): string {
  return earlier === undefined ? text : `${earlier},${text}`;
}

/** For an option that takes values with commas or spaces between them, and can be repeated. */
export function listOf<T>(parse: (word: string) => T): (text: string, earlier?: readonly T[]) => readonly T[] {
  return (text, earlier = []) => {
    const words = text.split(/[\s,]+/).filter((word) => word !== "");
    // The parser says what it expects in place of an empty value.
    return [...new Set([...earlier, ...(words.length > 0 ? words : [""]).map((word) => parse(word))])];
  };
}

/** Makes the command and all below it warn of a value that a later one replaces. */
export function warnOfReplacedValues(command: Command, note: (text: string) => void): void {
  for (const option of command.options.filter(({ required, parseArg }) => required && parseArg !== commaList)) {
    let earlier: string | undefined;
    // Commander's own listener has stored the value by then.
    command.on(`option:${option.name()}`, (text: string) => {
      if (earlier !== undefined && earlier !== text && !Array.isArray(command.getOptionValue(option.attributeName())))
        note(`warning: ${option.long} takes one value, so ${JSON.stringify(text)} replaces ${JSON.stringify(earlier)}`);
      earlier = text;
    });
  }
  for (const child of command.commands) warnOfReplacedValues(child, note);
}
