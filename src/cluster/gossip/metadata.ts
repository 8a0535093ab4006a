/** Encoding of the metadata that gossip carries: a member's roles, services and labels. */
import { neededServices, pathFaults, type Unreached, unreachedMax } from "../../core/api/reach.ts";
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
  /** The services that the member can't reach. They are sent only with `release`, and the last ones only if they fit. */
  readonly unreached?: readonly Unreached[];
}

const version = 1;
const pairsMax = 16;
/** Maximum length of a key or value. An endpoint may be a path. */
const textMax = 128;
const troubleLengthMin = 32;
const unreachedIndex = 8;

export type EncodedMetadata =
  { readonly ok: true; readonly bytes: Uint8Array } | { readonly ok: false; readonly message: string };

export function encodeMetadata({
  roles,
  services,
  labels,
  hosting = "ready",
  release,
  isApplicationLoad,
  trouble,
  unreached,
}: MemberMetadata): EncodedMetadata {
  const pairs = [...Object.entries(services), ...Object.entries(labels)];
  const long = pairs.find((pair) => pair.some((part) => part.length > textMax));
  if (long !== undefined) return { ok: false, message: `${long[0]} has more than ${textMax} characters: shorten it` };
  const parts = [version, roles.map((role) => memberRoles.indexOf(role)), services, labels];
  const withHosting = [...parts, hostingReadiness.indexOf(hosting)];
  if (release !== undefined && trouble !== undefined)
    for (let length = textMax; length >= troubleLengthMin; length /= 2) {
      const bytes = fitted([...withHosting, release, isApplicationLoad ? 1 : 0, shortened(trouble, length)], unreached);
      if (bytes.length <= metadataBytesMax) return { ok: true, bytes };
    }
  const whole =
    release === undefined ? undefined : fitted([...withHosting, release, ...(isApplicationLoad ? [1] : [])], unreached);
  if (whole !== undefined && whole.length <= metadataBytesMax) return { ok: true, bytes: whole };
  const bytes = encode(hosting === "ready" ? parts : withHosting);
  if (bytes.length <= metadataBytesMax) return { ok: true, bytes };
  const message = `the metadata has ${bytes.length} bytes; the maximum is ${metadataBytesMax}: shorten labels or addresses`;
  return { ok: false, message };
}

function encode(parts: readonly unknown[]): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(parts));
}

/** Adds as many of the entries as fit. */
function fitted(parts: readonly unknown[], unreached: readonly Unreached[] | undefined): Uint8Array {
  if (unreached === undefined) return encode(parts);
  const padded = Array.from({ length: unreachedIndex }, (_, index) => parts[index] ?? 0);
  const rows = unreached.map(({ service, fault, endpoint }) => [
    neededServices.indexOf(service),
    pathFaults.indexOf(fault),
    endpoint,
  ]);
  for (let count = rows.length; count >= 0; count--) {
    const bytes = encode([...padded, rows.slice(0, count)]);
    if (bytes.length <= metadataBytesMax) return bytes;
  }
  return encode(parts);
}

/** Keeps the end, which has the cause. */
function shortened(text: string, length: number): string {
  return text.length <= length ? text : `…${text.slice(1 - length)}`;
}

/** A leader reads all members several times a second, and their metadata seldom changes. */
const decoded = new WeakMap<Uint8Array, MemberMetadata>();

/** Never fails. A member whose metadata is invalid or has an unknown version has no roles. The bytes must not change later. */
export function decodeMetadata(bytes: Uint8Array): MemberMetadata {
  const metadata = decoded.get(bytes) ?? decode(bytes);
  decoded.set(bytes, metadata);
  return metadata;
}

function decode(bytes: Uint8Array): MemberMetadata {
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
    ...unreachedOf(value[unreachedIndex]),
  };
}

/** Leaves out the services and faults of later versions. */
function unreachedOf(rows: unknown): Pick<MemberMetadata, "unreached"> {
  if (!Array.isArray(rows)) return {};
  const unreached = rows.slice(0, unreachedMax).flatMap((row: unknown) => {
    const [serviceIndex, faultIndex, endpoint]: readonly unknown[] = Array.isArray(row) ? row : [];
    const service = neededServices.find((_, index) => index === serviceIndex);
    const fault = pathFaults.find((_, index) => index === faultIndex);
    return service && fault && typeof endpoint === "string" ? { service, endpoint, fault } : [];
  });
  return { unreached };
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
