/** The host names and IP addresses in a server's certificate, which standard clients compare with what they have dialled. */
import { X509Certificate } from "node:crypto";
import { parseIpAddress } from "../../core/flow/address.ts";

/** Limit for one certificate. An agent attaches its certificate to every flow event. */
export const serverNamesMax = 32;

const hostNameForm = /^(?=.{1,253}$)[a-z0-9_][a-z0-9_-]{0,62}(?:\.[a-z0-9_][a-z0-9_-]{0,62})*$/;

/** The form in which names are compared. Undefined: no client can dial it. */
export function serverNameOf(text: string): string | undefined {
  const plain = text.toLowerCase().replace(/^::ffff:(?=\d+\.)|\.$/g, "");
  const address = parseIpAddress(plain);
  if (address !== undefined) return address === "0.0.0.0" || address === "::" ? undefined : address;
  return hostNameForm.test(plain) ? plain : undefined;
}

/** Each name once. `places`: hosts, endpoints, or URLs of NATS servers. Unix sockets have no name. */
export function serverNames(places: readonly string[]): string[] {
  const names = places.flatMap((place) => {
    if (place.startsWith("unix:")) return [];
    const host = place.replace(/^[a-z]+:\/\//, "").replace(/^.*@|\/$/g, "");
    const [, bracketed, beforePort] = /^\[(.*)\](?::\d+)?$|^([^:]*):\d+$/.exec(host) ?? [];
    return serverNameOf(bracketed ?? beforePort ?? host) ?? [];
  });
  return [...new Set(names)];
}

/** `certificate`: PEM. */
export function namesIn(certificate: string): string[] {
  const entries = new X509Certificate(certificate).subjectAltName?.split(", ") ?? [];
  return entries.flatMap((entry) => serverNameOf(/^(?:DNS|IP Address):(.*)$/.exec(entry)?.[1] ?? "") ?? []);
}
