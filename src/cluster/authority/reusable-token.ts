/**
 * The token with which many agents join. It has a prefix of names in place of a name, and the word "reusable" in place of
 * a role, so no version reads it as an ordinary token.
 */
import { nameCharactersMax, nameFault } from "../../core/api/name.ts";
import { formatToken, parseToken, type Token } from "./token.ts";

export interface ReusableToken extends Omit<Token, "role" | "name"> {
  readonly prefix: string;
}

/** What an administrator decides about a reusable token. */
export interface ReusableTerms {
  readonly prefix: string;
  /** The number of hosts that may be in the cluster with it at a time. */
  readonly limit: number;
  readonly lifetimeMs: number;
  /** The time away after which the leader forgets one of its hosts. */
  readonly forgetAfterMs: number;
}

export interface ReusableTokenView extends Omit<ReusableTerms, "lifetimeMs"> {
  readonly id: string;
  readonly expiresAtMs: number;
  readonly createdBy: string;
  /** "valid", "expired" or "revoked". */
  readonly state: string;
  /** The hosts that count towards the limit. */
  readonly hosts: readonly string[];
}

const dayMs = 86_400_000;
const prefixCharactersMax = 40;
export const reusableLimitMax = 2_000;
export const reusableLifetimeMaxMs = 365 * dayMs;
/** An agent needs some seconds to restart. */
export const forgetAfterMinMs = 10_000;
export const forgetAfterMaxMs = 7 * dayMs;

const [reusableStart, agentStart] = ["baton1.reusable.", "baton1.agent."];

export function formatReusableToken(token: ReusableToken): string {
  return formatToken(tokenFor(token, token.prefix)).replace(agentStart, reusableStart);
}

export function parseReusableToken(text: string): ReusableToken | undefined {
  const trimmed = text.trim();
  const token = trimmed.startsWith(reusableStart) ? parseToken(trimmed.replace(reusableStart, agentStart)) : undefined;
  return token && { prefix: token.name, id: token.id, secret: token.secret, authority: token.authority };
}

/** The token as one host uses it. */
export function tokenFor({ id, secret, authority }: ReusableToken, name: string): Token {
  return { role: "agent", name, id, secret, authority };
}

/** What was expected instead of the text. Undefined: the text is a valid prefix. */
export function prefixFault(text: string): string | undefined {
  if (text.length <= prefixCharactersMax && nameFault(text, "node") === undefined) return undefined;
  return `1 to ${prefixCharactersMax} characters of a-z, 0-9 and -, not starting with -`;
}

/**
 * The name of a host whose user has chosen none. It ends with the random `suffix`, because a cloud gives the host name of a
 * dead instance to a new one.
 */
export function defaultName(prefix: string, hostName: string, suffix: string): string {
  const label = (hostName.split(".")[0] ?? "").toLowerCase().replaceAll(/[^a-z0-9-]/g, "-");
  const start = label.startsWith(prefix) ? label : `${prefix}${prefix.endsWith("-") ? "" : "-"}${label}`;
  const kept = start.slice(0, nameCharactersMax - suffix.length - 1);
  return `${kept}${kept.endsWith("-") ? "" : "-"}${suffix}`;
}
