/** Encoding of the metadata that gossip carries: a member's roles, services and labels. */
import { type HostingReadiness, hostingReadiness, unknownReadiness } from "../../core/placement/candidate.ts";
import { metadataBytesMax } from "./member.ts";

const memberRoles = ["coordinator", "tracker", "agent"] as const;
export type MemberRole = (typeof memberRoles)[number];

export interface MemberMetadata {
  readonly roles: readonly MemberRole[];
  /** Addresses by service, such as `grpc` or `admin`. Each is `host:port` or a path. */
  readonly services: Readonly<Record<string, string>>;
  /** Short texts for placement, such as zone, CPUs and memory. */
  readonly labels: Readonly<Record<string, string>>;
  /** Whether a tracker accepts shards; other members ignore it. Default: ready, also in versions without it. */
  readonly hosting?: HostingReadiness;
  /** Of baton. Absent before 0.3.0, and if the rest leaves no room for it. */
  readonly release?: string;
  /** Most of the load comes from other programs than the tracker. It is sent only with `release`. */
  readonly isApplicationLoad?: boolean;
  /** What an operator should mend on the member's host. It is sent only with `release`, and shortened to fit. */
  readonly trouble?: string | undefined;
}

const version = 1;
const pairsMax = 16;
/** Maximum length of a key or value. An endpoint may be a path. */
const textMax = 128;
const troubleLengthMin = 32;

export type EncodedMetadata =
  | { readonly ok: true; readonly bytes: Uint8Array }
  | { readonly ok: false; readonly message: string };

export function encodeMetadata({
  roles,
  services,
  labels,
  hosting = "ready",
  release,
  isApplicationLoad,
  trouble,
}: MemberMetadata): EncodedMetadata {
  const pairs = [...Object.entries(services), ...Object.entries(labels)];
  const long = pairs.find((pair) => pair.some((part) => part.length > textMax));
  if (long !== undefined) return { ok: false, message: `${long[0]} has more than ${textMax} characters: shorten it` };
  const parts = [version, roles.map((role) => memberRoles.indexOf(role)), services, labels];
  const encode = (all: readonly unknown[]): Uint8Array => new TextEncoder().encode(JSON.stringify(all));
  const withHosting = [...parts, hostingReadiness.indexOf(hosting)];
  if (release !== undefined && trouble !== undefined)
    for (let length = textMax; length >= troubleLengthMin; length /= 2) {
      const bytes = encode([...withHosting, release, isApplicationLoad ? 1 : 0, shortened(trouble, length)]);
      if (bytes.length <= metadataBytesMax) return { ok: true, bytes };
    }
  const whole =
    release === undefined ? undefined : encode([...withHosting, release, ...(isApplicationLoad ? [1] : [])]);
  if (whole !== undefined && whole.length <= metadataBytesMax) return { ok: true, bytes: whole };
  const bytes = encode(hosting === "ready" ? parts : withHosting);
  if (bytes.length <= metadataBytesMax) return { ok: true, bytes };
  const message = `the metadata has ${bytes.length} bytes; the maximum is ${metadataBytesMax}: shorten labels or addresses`;
  return { ok: false, message };
}

/** Keeps the end, which has the cause. */
function shortened(text: string, length: number): string {
  return text.length <= length ? text : `…${text.slice(1 - length)}`;
}

/** Never fails. A member whose metadata is invalid or has an unknown version has no roles. */
export function decodeMetadata(bytes: Uint8Array): MemberMetadata {
  const value = parse(bytes);
  if (!Array.isArray(value) || value[0] !== version) return { roles: [], services: {}, labels: {} };
  const numbers: readonly unknown[] = Array.isArray(value[1]) ? value[1] : [];
  const roles = memberRoles.filter((_, index) => numbers.includes(index));
  const release = texts({ release: value[5] });
  return {
    roles,
    services: texts(value[2]),
    labels: texts(value[3]),
    ...hostingOf(value[4]),
    ...release,
    ...texts({ trouble: value[7] }),
    ...(value[6] === 1 && { isApplicationLoad: true }),
  };
}

function hostingOf(number: unknown): Pick<MemberMetadata, "hosting"> {
  if (number === undefined) return {};
  return { hosting: hostingReadiness.find((_, index) => index === number) ?? unknownReadiness };
}

function parse(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    return undefined;
  }
}

function texts(value: unknown): Readonly<Record<string, string>> {
  if (typeof value !== "object" || value === null) return {};
  const isShort = (text: unknown): text is string => typeof text === "string" && text.length <= textMax;
  const pairs = Object.entries(value).filter(([key, text]) => isShort(key) && isShort(text));
  return Object.fromEntries(pairs.slice(0, pairsMax)) as Record<string, string>;
}
