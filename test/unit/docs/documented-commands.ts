/** Finds the commands of a page, and decides whether a command that a test runs is one of them. */
import { blocksOf, type Page, pages, proseOf } from "./pages.ts";

export interface DocumentedCommand {
  readonly page: string;
  readonly text: string;
  readonly place: "block" | "text";
}

/** Code in running text is a command if it starts with one of these programs and has an argument. */
const program =
  /^(?:[A-Z_]+=\S+ )*(?:apt-get|baton|bin\/\w+|conntrack|curl|docker|dpkg|git|ip|ip6?tables|journalctl|nats|nft|node|np[mx]|sh|ss|sudo|sysctl|systemctl|ufw) /;

export function commandsOf(page: Page): DocumentedCommand[] {
  const scripts = blocksOf(page).filter(({ language }) => language === "sh");
  const spans = [...proseOf(page).matchAll(/`([^`]+)`/g)].map(([, span = ""]) => span.replaceAll(/\s+/g, " "));
  const at = (place: DocumentedCommand["place"]) => (text: string) => ({ page: page.path, text, place });
  return [
    ...scripts.flatMap(({ text }) => linesOf(text)).map(at("block")),
    ...spans.filter((span) => program.test(span)).map(at("text")),
  ];
}

/** Names a block of output by the command before it. */
export interface OutputPlace {
  readonly page: string;
  readonly command: string;
  /** Which one, if the page shows several outputs of this command. Default: 1. */
  readonly nth?: number;
}

export interface DocumentedOutput extends OutputPlace {
  readonly fenceLine: number;
  readonly text: string;
}

export const isSamePlace = (a: OutputPlace, b: OutputPlace): boolean =>
  a.page === b.page && a.command === b.command && (a.nth ?? 1) === (b.nth ?? 1);

/** A block marked `output` shows what the last command of the block before it prints. */
export function outputsOf(page: Page): DocumentedOutput[] {
  const seen = new Map<string, number>();
  return blocksOf(page).flatMap(({ at, info, text }, index, blocks) => {
    if (!info.includes("output")) return [];
    const before = blocks[index - 1];
    const command = before?.language === "sh" ? linesOf(before.text).at(-1) : undefined;
    if (command === undefined) throw new Error(`${at}: a block of output must follow a block of commands`);
    const nth = (seen.get(command) ?? 0) + 1;
    seen.set(command, nth);
    return { page: page.path, command, nth, fenceLine: Number(at.split(":").at(-1)), text };
  });
}

/** Without comments. Quotes and backslashes continue a line. */
function linesOf(script: string): string[] {
  const parts = script.match(/#.*|(?:\\\n|"[^"]*"|'[^']*'|(?<=\S)#|[^\n#])+/g) ?? [];
  return parts.map((part) => part.trim()).filter((part) => part !== "" && !part.startsWith("#"));
}

/**
 * A command of a block must be typed exactly. In running text, `ID`, `<id>` and `[id]` stand for any word, and a command
 * without options may get further arguments, because the text uses it as a name.
 */
export function isTypedAs({ text, place }: DocumentedCommand): (typed: string) => boolean {
  if (place === "block") return (typed) => text === typed;
  const literals = text.split(/<[^>]+>|\[[^\]]+\]|(?<! -)\b[A-Z]+\b/);
  const pattern = literals.map((literal) => literal.replaceAll(/[^\w ]/g, "\\$&")).join("[^\\s-]\\S*");
  const whole = new RegExp(`^${pattern}${text.includes(" -") ? "$" : "(?:$| (?!--help))"}`);
  return (typed) => whole.test(typed);
}

export const documentedCommands: readonly DocumentedCommand[] = pages
  .filter(({ path }) => /^(?:README\.md|docs\/|examples\/)/.test(path))
  .flatMap(commandsOf);
