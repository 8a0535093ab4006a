/** The intended differences between the released libraries and the present ones. docs/upgrading.md shows this list as a table. */

export interface Difference {
  /** The values, with examples. */
  readonly call: string;
  /** What the present libraries do. */
  readonly now: string;
  /** What the released ones did wrong. */
  readonly reason: string;
}

export const differences = {
  wrong: {
    call: 'A wrong word or kind of value, such as `onDeadline: "reset"`, `follow: "no"` or `policy: { deadline: 5000 }`',
    now: "The library refuses it.",
    reason: "It used the default, or took the word for true.",
  },
  absent: {
    call: '`null` or `false` for a text or a number, and `""` for a number',
    now: "The option is absent.",
    reason: 'It used 0, or the text "null" or "false". So `deadlineMs: isUrgent && 1000` could cut at once.',
  },
  flag: {
    call: '`"false"` or `"0"` for a flag, and `1` or `"true"` for `cut`',
    now: "The flag has that value.",
    reason: "It had the opposite value.",
  },
  list: {
    call: 'A text for a list, such as `to: "vm-a"`',
    now: "The text is an item of the list.",
    reason: "Each letter was an item.",
  },
  sequence: {
    call: "A `from` with `after` and a further field `sequence`",
    now: "The subscription continues after `after`.",
    reason: "It continued after `sequence`.",
  },
} as const satisfies Record<string, Difference>;

export type DifferenceName = keyof typeof differences;

export function differencesTable(): string {
  const rows = Object.values(differences).map(({ call, now, reason }) => `| ${call} | ${now} | ${reason} |`);
  return ["| value | now | why: what an older library did |", "| --- | --- | --- |", ...rows].join("\n");
}
