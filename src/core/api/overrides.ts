/**
 * What an operator accepts in a drain or a resume, in a pair and in a cluster. One option, `--ignore`, names all of it.
 * Every layer passes these fields on as one object, by {@link overridesOf}.
 */
import { allPorts, type PortRange, parsePortWord } from "../flow/port-range.ts";
import { type IgnorableCause, ignorableCauses, isIgnorable } from "./maintenance.ts";

export interface Overrides {
  /** Reasons of the verdict that don't count. */
  readonly ignore?: readonly IgnorableCause[];
  /** Ports that the host which gets the clients need not serve. */
  readonly ignorePorts?: readonly PortRange[];
  /** The checks that are stored with the addresses don't run. */
  readonly skipChecks?: boolean;
  /** In a cluster, the target need not prove that it is on the address's LAN. */
  readonly skipSegmentProof?: boolean;
  /** In a pair, a failed check of keepalived may have lowered the peer's priority. */
  readonly ignoreChecks?: boolean;
}

/** The causes that end a drain before its move, each with the field that switches its test off. */
const fieldsByCause = {
  "no-server": { ignorePorts: [allPorts] },
  "address-checks": { skipChecks: true },
  "segment-proof": { skipSegmentProof: true },
  "peer-priority": { ignoreChecks: true },
} as const satisfies Record<string, Overrides>;

/** A cause, or ports that need no server. */
export type IgnoreWord = IgnorableCause | keyof typeof fieldsByCause | PortRange;

const causeWords: readonly string[] = [...Object.keys(fieldsByCause), ...ignorableCauses];

export const ignoreWordForms = `ports like tcp/9100 or 5000-5100, or one of ${causeWords.join(", ")}`;

/** Undefined if it is none. `all` is none, because a reader would take it for all causes. */
export function parseIgnoreWord(text: string): IgnoreWord | undefined {
  const word = text.trim().toLowerCase();
  if (causeWords.includes(word)) return word as IgnoreWord;
  return word === "all" ? undefined : parsePortWord(word);
}

/** The fields are also the options of version 0.7.0 and older, which keep working beside `ignore`. */
export type GivenOverrides = { readonly [Name in Exclude<keyof Overrides, "ignore">]?: Overrides[Name] | undefined } & {
  readonly ignore?: readonly IgnoreWord[] | undefined;
};

/** Sorts the words into the fields, and leaves out all other options. */
export function overridesOf(given: GivenOverrides): Overrides {
  const words = given.ignore ?? [];
  const all: readonly GivenOverrides[] = [given, ...words.map(fieldsOf)];
  const ignorePorts = [...new Set(all.flatMap((one) => one.ignorePorts ?? []))];
  return {
    ...(given.ignore && { ignore: words.filter(isIgnorable) }),
    ...(ignorePorts.length > 0 && { ignorePorts }),
    ...(all.some((one) => one.skipChecks) && { skipChecks: true }),
    ...(all.some((one) => one.skipSegmentProof) && { skipSegmentProof: true }),
    ...(all.some((one) => one.ignoreChecks) && { ignoreChecks: true }),
  };
}

/** The options with their words sorted into the fields. */
export function withOverrides<Options extends GivenOverrides>(
  options: Options,
): Omit<Options, keyof Overrides> & Overrides {
  return { ...options, ...overridesOf(options) };
}

function fieldsOf(word: IgnoreWord): Overrides {
  if (isIgnorable(word)) return {};
  return Object.hasOwn(fieldsByCause, word)
    ? fieldsByCause[word as keyof typeof fieldsByCause]
    : { ignorePorts: [word as PortRange] };
}
