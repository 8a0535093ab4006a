/** A secure NATS server with connection events that an agent's identity publishes, and processes that read them. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Role } from "../../../src/cluster/authority/role.ts";
import { connectionStreamName, connectionSubjects } from "../../../src/core/api/connection-events.ts";
import {
  BatonEvents,
  type ConnectionEvent,
  type ConnectionsOptions,
  type Received,
} from "../../../src/sdk/events/events.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Checkout, type Release, releases } from "../../support/checkout.ts";
import { killed } from "../../support/killed.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { startSecureNats } from "../../support/secure-nats.ts";
import { untilWithin } from "../../support/until.ts";

export const servers = [
  ["the oldest", undefined],
  ["a new", newNatsServer],
] as const;
export const stream = connectionStreamName;
export const until = untilWithin(120_000);
export const readerScript: string = join(import.meta.dirname, "reader.script.ts");

export const wordOf = ({ message }: Received<ConnectionEvent>): string =>
  message.event === "gap" ? message.cause : message.id;

export const opened = (id: string, address = "203.0.113.10"): object => ({
  ...{ event: "opened", id, connection: id, at: "2026-01-31T12:00:00.000Z", instance: "vm-a", protocol: "tcp" },
  ...{ address, port: 443, peer: "198.51.100.7", peerPort: 40_000 },
});

/** The ids of the stored events, and the causes of gaps. */
export async function stored(events: BatonEvents, options: ConnectionsOptions): Promise<string> {
  return (await Array.fromAsync(events.connections({ ...options, follow: false }), wordOf)).join(" ");
}

/** The source of an earlier version, with the present npm packages. `readerScript` runs its library. */
export function unpackLibrary(release: Release): Checkout {
  const root = mkdtempSync(join(tmpdir(), "baton-released-"));
  execFileSync("sh", ["-c", 'git archive "$1" src package.json | tar -xC "$0"', root, releases[release]], {
    cwd: repositoryRoot,
  });
  symlinkSync(join(repositoryRoot, "node_modules"), join(root, "node_modules"));
  return { root, [Symbol.dispose]: () => rmSync(root, { recursive: true }) };
}

export interface Reader extends AsyncDisposable {
  readonly child: ChildProcess;
  readonly lines: readonly string[];
  readonly notices: readonly string[];
}

export function startReader([program = "", ...args]: readonly string[], env: NodeJS.ProcessEnv = {}): Reader {
  const child = spawn(program, args, { env: { ...process.env, ...env } });
  const [lines, notices]: [string[], string[]] = [[], []];
  createInterface(child.stdout).on("line", (line) => lines.push(line));
  createInterface(child.stderr).on("line", (line) => notices.push(line));
  return { child, lines, notices, [Symbol.asyncDispose]: () => killed(child) };
}

export type EventSource = Awaited<ReturnType<typeof startEventSource>>;

export async function startEventSource(program?: string, configurationOf?: Parameters<typeof startSecureNats>[0]) {
  const cleanUp = new AsyncDisposableStack();
  const nats = cleanUp.use(await startSecureNats(configurationOf, program));
  const manager = await (await nats.connection("coordinator")).jetstreamManager({ timeout: 120_000 });
  const agent = (await nats.connection("agent")).jetstream({ timeout: 120_000 });
  const addStream = () => manager.streams.add({ name: stream, subjects: [connectionSubjects] });
  const env = (role: Role) => ({
    BATON_IDENTITY: nats.identityFile(role),
    BATON_NATS_SERVERS: nats.server.servers.join(),
  });
  await addStream();
  return {
    ...{ nats, manager, addStream, env },
    /** One batch. A string gives an event for each letter. */
    publish: (ids: Iterable<string>, address = "203.0.113.10") =>
      agent.publish(
        `baton.connections.${address.replaceAll(".", "-")}.vm-a`,
        JSON.stringify({ events: [...ids].map((id) => opened(id, address)) }),
      ),
    as: async (role: Role) =>
      cleanUp.use(await BatonEvents.connect(nats.server.servers, { identity: nats.identityFile(role) })),
    start: (role: Role, options: ConnectionsOptions) =>
      cleanUp.use(startReader([process.execPath, readerScript, JSON.stringify(options)], env(role))),
    [Symbol.asyncDispose]: () => cleanUp.disposeAsync(),
  };
}
