/** A check tells whether an instance can serve clients. The instance's own agent runs it. */
import { namePattern } from "./name.ts";

/** "tcp:5432", "http:8080/healthz", "https://www.example.com:443/healthz", or the name of a command in the agent's configuration. */
export type Check = string;

export type CheckParts =
  | { readonly kind: "tcp"; readonly port: number }
  /** `host` is only the name in the request. The agent always connects to its own host. */
  | { readonly kind: "http" | "https"; readonly port: number; readonly path: string; readonly host?: string }
  | { readonly kind: "command"; readonly name: string };

export interface CheckResult {
  readonly check: Check;
  readonly passing: boolean;
  readonly message: string;
  /** It neither passes nor fails yet: a server answers at the host's own address, and may bind the public one when that arrives. */
  readonly deferred?: boolean;
  /** It was deferred, and has not passed within {@link deferralMs}. */
  readonly overdue?: boolean;
}

/** What one run of a check has found at one host. */
export interface Finding extends Omit<CheckResult, "check"> {
  /** Whether the server's certificate has expired. Absent: the check has got no answer through TLS, or the agent is of version 0.7.0 or older. */
  readonly isCertificateExpired?: boolean;
}

/** Whether the result depends on the same check at the old host. See {@link comparedWithOldHost}. */
export function needsOldHost(found: Finding): boolean {
  return found.isCertificateExpired === true && !isFailing(found);
}

/**
 * An expired certificate fails a check if the host that has the clients now passes it with a valid one. Otherwise the move makes
 * nothing worse. So a certificate that expires on all hosts blocks no drain and no failover.
 */
export function comparedWithOldHost(found: Finding, atOldHost: Finding | undefined): Finding {
  if (!needsOldHost(found) || !atOldHost?.passing || atOldHost.isCertificateExpired !== false) return found;
  return { passing: false, message: "the certificate has expired, and that of the old host has not" };
}

/** How long after the address has arrived a deferred check has to pass. A script may have to restart the server. */
export const deferralMs = 30_000;

export function isFailing({ passing, deferred }: Omit<CheckResult, "check">): boolean {
  return !passing && deferred !== true;
}

export function stateOfCheck(result: Omit<CheckResult, "check">): "passes" | "fails" | "is deferred" {
  if (result.passing) return "passes";
  return isFailing(result) ? "fails" : "is deferred";
}

/** Maximum number of checks of one remap or address. */
export const checksMax = 8;
export const checkForms =
  "tcp:PORT, http:PORT/PATH, https:PORT/PATH, a URL such as https://NAME/PATH, or the name of a check in the agent's configuration";

const probeForm = /^(tcp|https?):(?:(\d{1,5})|\/\/([\w.-]{1,253})(?::(\d{1,5}))?)(\/[\x21-\x7e]{0,255})?$/i;
const defaultPorts = { tcp: undefined, http: 80, https: 443 } as const;
const commandForm = new RegExp(`^${namePattern}$`);

export function partsOfCheck(text: string): CheckParts | undefined {
  if (commandForm.test(text)) return { kind: "command", name: text };
  const [, scheme = "tcp", barePort, host, urlPort, path] = probeForm.exec(text) ?? [];
  const kind = scheme.toLowerCase() as keyof typeof defaultPorts;
  const port = Number(barePort ?? urlPort ?? defaultPorts[kind]);
  if (!(port >= 1 && port <= 65_535)) return undefined;
  if (kind === "tcp") return (host ?? path) === undefined ? { kind, port } : undefined;
  return { kind, port, path: path ?? "/", ...(host !== undefined && { host: host.toLowerCase() }) };
}

export function isTlsCheck(check: Check): boolean {
  return check.startsWith("https:");
}

/** It has HTTPS or a host name, which version 0.3.0 can't read. */
export function isUrlCheck(check: Check): boolean {
  return isTlsCheck(check) || check.startsWith("http://");
}

/** The canonical form; undefined if the text is no check. */
export function parseCheck(text: string): Check | undefined {
  const parts = partsOfCheck(text.trim());
  if (parts === undefined || parts.kind === "command") return parts?.name;
  if (parts.kind === "tcp") return `tcp:${parts.port}`;
  return `${parts.kind}:${parts.host === undefined ? "" : `//${parts.host}:`}${parts.port}${parts.path}`;
}

/** "tcp/443"; undefined for a command. */
export function portOfCheck(check: Check): string | undefined {
  const parts = partsOfCheck(check);
  return parts === undefined || parts.kind === "command" ? undefined : `tcp/${parts.port}`;
}
