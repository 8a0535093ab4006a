/** What a NATS server tells every client before TLS and before it asks for a key. */
import { connect } from "node:net";
import { z } from "zod";
import { parseEndpoint } from "../../runtime/endpoint.ts";

const timeoutMs = 2_000;
const lineCharactersMax = 65_536;

const greetingSchema = z.object({
  server_id: z.string(),
  server_name: z.string().optional(),
  version: z.string(),
  cluster: z.string().optional(),
});

export type Greeting = z.infer<typeof greetingSchema>;

/** Undefined if no NATS server answers in time. */
export async function greetingOf(endpoint: string, signal: AbortSignal): Promise<Greeting | undefined> {
  const parsed = parseEndpoint(endpoint);
  if (parsed?.kind !== "tcp") return undefined;
  const socket = connect({ host: parsed.host, port: parsed.port, timeout: timeoutMs });
  const end = (): void => void socket.destroy();
  socket.once("timeout", end);
  signal.addEventListener("abort", end);
  try {
    let text = "";
    for await (const part of socket.setEncoding("utf8")) {
      text += String(part);
      if (text.includes("\n") || text.length > lineCharactersMax) break;
    }
    return greetingSchema.parse(JSON.parse(/^INFO (.*)/.exec(text)?.[1] ?? ""));
  } catch {
    signal.throwIfAborted();
    return undefined;
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}
