/** Asks the services of a lab, each in its own namespace, whether they are ready. */
import { tryCommand } from "./command.ts";

export type Readiness =
  | { readonly kind: "ready" }
  | { readonly kind: "not-ready"; readonly reasons: readonly string[] }
  /** The admin port does not answer. */
  | { readonly kind: "silent" };

/** The kernel accepts connections for a paused process, but the process never answers. */
const answerTimeoutMs = 2_000;

/**
 * Uses bash, which can open TCP connections. Starting Node.js for each request would take a hundred times as long.
 * Without the trap, a service that resets the connection would end bash with SIGPIPE.
 */
const question = `
trap '' PIPE
exec 3<>"/dev/tcp/127.0.0.1/$1" || exit 1
printf 'GET %s HTTP/1.0\\r\\n\\r\\n' "$2" >&3
exec timeout ${answerTimeoutMs / 1000} cat <&3`;

export interface HealthPort {
  readonly port: number;
  readonly path: string;
}

export async function askReadiness(namespace: string, health: HealthPort): Promise<Readiness> {
  // Standard input is a socket, so bash would assume that rshd started it, and would run the user's .bashrc.
  const args = ["netns", "exec", namespace, "bash", "--norc", "-c", question, "ask", String(health.port), health.path];
  const { stdout } = await tryCommand("ip", args);
  return readAnswer(stdout);
}

/** Parses the text of an HTTP response. */
export function readAnswer(text: string): Readiness {
  const status = Number(/^HTTP\/1\.[01] (\d{3})/.exec(text)?.[1]);
  if (Number.isNaN(status)) return { kind: "silent" };
  if (status === 200) return { kind: "ready" };
  const body = text.slice(text.indexOf("\r\n\r\n") + 4);
  const reasons = body.split("\n").filter((line) => line.trim() !== "");
  return { kind: "not-ready", reasons: reasons.map((line) => line.replace(/^not ready: /, "")) };
}
