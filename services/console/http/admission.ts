/** Decides which requests the console answers: by their host name, their origin and their token. */
import { createHash, timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { isIP } from "node:net";
import { bareHost } from "../../../src/runtime/endpoint.ts";

/**
 * Why a request is refused whatever it asks for; undefined if it is not. Another site can point a name of its own at this
 * host, so only `hostNames` are served. It can't do that with an address. The port is not compared, so that a tunnel works.
 */
export function foreignFault(headers: IncomingHttpHeaders, hostNames: readonly string[]): string | undefined {
  const { host = "", origin } = headers;
  const name = bareHost(host.replace(/:\d+$/, "")).toLowerCase();
  if (isIP(name) === 0 && !hostNames.includes(name))
    return "this console is not served under that host name: use its address, or start it with --host-name";
  const isOwnOrigin = origin === undefined || origin === `http://${host}` || origin === `https://${host}`;
  // A link on another site may lead here. It opens the page, which is the same for everybody.
  const isLink = headers["sec-fetch-mode"] === "navigate" && headers["sec-fetch-dest"] === "document";
  const isOwnSite = isLink || ["same-origin", "none"].includes(String(headers["sec-fetch-site"] ?? "none"));
  return isOwnOrigin && isOwnSite ? undefined : "requests from another origin are refused";
}

/** The secret travels in a header and not in a cookie, which a browser would also send to other ports of the host. */
export function presents({ authorization = "" }: IncomingHttpHeaders, secret: string): boolean {
  const digest = (text: string): Buffer => createHash("sha256").update(text).digest();
  return timingSafeEqual(digest(authorization), digest(`Bearer ${secret}`));
}

/** Of every answer. The policy allows the page's own files, and no way to turn a text into markup or code. */
export const securityHeaders: Readonly<Record<string, string>> = {
  "content-security-policy": [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join("; "),
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};
