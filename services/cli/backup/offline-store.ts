/**
 * Writes the store of a single NATS server before any member can reach it. A private nats-server on the loopback device
 * unpacks the snapshots.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { connect, type NatsConnection } from "nats";
import { abortable } from "../../../src/runtime/abortable.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

export interface OfflineStore {
  /** Path of nats-server. */
  readonly program: string;
  /** A private directory. The store is written to `nats` below it. */
  readonly directory: string;
  /** Undefined: the global account. */
  readonly account: string | undefined;
}

const startTimeoutMs = 60_000;
const passwordBytes = 24;
/** Runs a program, and ends it when standard input closes. So the server also ends if this command is killed. */
const whileInputOpen = 'exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@"';

/** Returns the store's directory, after the server has ended. */
export async function writeStore(
  { program, directory, account }: OfflineStore,
  signal: AbortSignal,
  fill: (connection: NatsConnection) => Promise<void>,
): Promise<string> {
  const store = join(directory, "nats");
  const file = join(directory, "nats.conf");
  const login = { user: "restore", pass: `p${randomBytes(passwordBytes).toString("hex")}` };
  const users = `users: [{ user: ${login.user}, password: "${login.pass}" }]`;
  const access = account ? `accounts { ${account} { jetstream: enabled, ${users} } }` : `authorization { ${users} }`;
  const lines = ['listen: "127.0.0.1:-1"', `jetstream { store_dir: ${JSON.stringify(store)} }`, access, ""];
  writeFileSync(file, lines.join("\n"));
  const server = spawn("sh", ["-c", whileInputOpen, "sh", program, "--config", file], {
    stdio: ["pipe", "ignore", "pipe"],
  });
  const ended = once(server, "close");
  try {
    const endpoint = await abortable(endpointIn(server.stderr), systemClock.timeout(startTimeoutMs, signal));
    const connection = await connect({ servers: endpoint, ...login, reconnect: false });
    await fill(connection).finally(() => connection.close());
  } finally {
    server.stdin.destroy();
    await ended;
  }
  return store;
}

/** Reads the server's log until it names its endpoint. */
function endpointIn(log: NodeJS.ReadableStream): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  let last = "";
  createInterface({ input: log })
    .on("line", (line) => {
      last = line;
      const endpoint = /Listening for client connections on (\S+)/.exec(line)?.[1];
      if (endpoint !== undefined) resolve(endpoint);
    })
    .on("close", () => reject(new CommandFailed(exitCodes.failed, `nats-server did not start: ${last}`)));
  return promise;
}
