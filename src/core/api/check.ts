/** A check tells whether an instance can serve clients. The instance's own agent runs it. */
import { namePattern } from "./name.ts";

/** "tcp:5432", "http:8080/healthz", or the name of a command in the agent's configuration. */
export type Check = string;

export type CheckParts =
  | { readonly kind: "tcp"; readonly port: number }
  | { readonly kind: "http"; readonly port: number; readonly path: string }
  | { readonly kind: "command"; readonly name: string };

export interface CheckResult {
  readonly check: Check;
  readonly passing: boolean;
  readonly message: string;
}

/** Maximum number of checks of one remap or address. */
export const checksMax = 8;
export const checkForms = "tcp:PORT, http:PORT/PATH, or the name of a check in the agent's configuration";

const probeForm = /^(?:(tcp):(\d{1,5})|(http):(\d{1,5})(\/[\x21-\x7e]{0,255})?)$/i;
const commandForm = new RegExp(`^${namePattern}$`);

export function partsOfCheck(text: string): CheckParts | undefined {
  if (commandForm.test(text)) return { kind: "command", name: text };
  const [, tcp, tcpPort, , httpPort, path = "/"] = probeForm.exec(text) ?? [];
  const port = Number(tcpPort ?? httpPort);
  if (!(port >= 1 && port <= 65_535)) return undefined;
  return tcp === undefined ? { kind: "http", port, path } : { kind: "tcp", port };
}

/** The canonical form; undefined if the text is no check. */
export function parseCheck(text: string): Check | undefined {
  const parts = partsOfCheck(text.trim());
  if (parts === undefined || parts.kind === "command") return parts?.name;
  return parts.kind === "tcp" ? `tcp:${parts.port}` : `http:${parts.port}${parts.path}`;
}

/** "tcp/443"; undefined for a command. */
export function portOfCheck(check: Check): string | undefined {
  const parts = partsOfCheck(check);
  return parts === undefined || parts.kind === "command" ? undefined : `tcp/${parts.port}`;
}
