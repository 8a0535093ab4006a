/**
 * The rule for names. Certificates, tokens, file names, subjects of NATS and comments of rules contain them.
 *
 * A name has 1 to 63 letters, digits, ".", "_" and "-", and begins with a letter or digit. Every reader accepts all such names,
 * because members may have them. A new name must also suit its use, and `nameFault` checks that where it enters.
 */

export const nameCharactersMax = 63;

/** The source of a regular expression, for forms that contain a name. */
export const namePattern = `[A-Za-z0-9][A-Za-z0-9._-]{0,${nameCharactersMax - 1}}`;

const form = new RegExp(`^${namePattern}$`);
const length = `1 to ${nameCharactersMax}`;

const uses = {
  /** The name of something that exists. */
  existing: { unsuitable: undefined, expected: `a name of ${length} letters, digits, ".", "_", "-"` },
  /** It is one part of a subject, and one label of a host name. */
  node: { unsuitable: /[A-Z._]/, expected: `${length} characters of a-z, 0-9 and -, not starting with -` },
  /** A subject has no empty part. */
  person: {
    unsuitable: /\.\.|\.$/,
    expected: `${length} letters, digits, ".", "_" and "-", starting with a letter or digit, without ".." or a final "."`,
  },
} as const;

export type NameUse = keyof typeof uses;

/** What was expected instead of the text. Undefined: the text is a valid name. */
export function nameFault(text: string, use: NameUse): string | undefined {
  const { unsuitable, expected } = uses[use];
  return form.test(text) && !unsuitable?.test(text) ? undefined : expected;
}

/** The name of a durable subscription. It is a part of the names of consumers, which have no ".". */
export const durableNamePattern = "[\\w-]{1,64}";
export const durableNameForms = '1 to 64 letters, digits, "-" and "_"';

export function isDurableName(text: string): boolean {
  return new RegExp(`^${durableNamePattern}$`).test(text);
}

/** NATS accepts it for a consumer. */
export function isConsumerName(text: string): boolean {
  return /^[^\s.*>/\\]{1,255}$/.test(text);
}

/** A subject has no empty part between dots, and nats-server refuses a configuration with one. No name contains "~". */
export function nameInSubject(name: string): string {
  return name.replace(/\.(?=\.|$)/g, "~");
}
