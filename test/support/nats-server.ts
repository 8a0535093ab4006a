/** A NATS server with JetStream for a single test: on loopback, at a free port, with data in a temporary directory. */

import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { on, once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { natsProgram } from "../../src/cluster/bus/nats-program.ts";
import { keepsCopiesEqual } from "../../src/cluster/bus/nats-version.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { freePort } from "./free-port.ts";
import { killed } from "./killed.ts";

const startTimeoutMs = 60_000;

/** Most tests use Debian's nats-server, the oldest that baton supports. */
const usualProgram = process.env["BATON_NATS_SERVER"] || "nats-server";

export const natsServerInstalled = spawnSync(usualProgram, ["--version"]).status === 0;

const best = natsProgram();
/** Path of a nats-server that is good for several copies. Tests that need it are skipped without it: `it.skipIf(!newNatsServer)`. */
export const newNatsServer: string | undefined = best && keepsCopiesEqual(best.version) ? best.path : undefined;

/**
 * `configuration`: text for nats-server's configuration file. `storage`: its
 * part about JetStream. Default: all space of the disk.
 */
export async function startNatsServer(
  host = "127.0.0.1",
  configuration?: string,
  storage?: string,
  program: string = usualProgram,
): Promise<TestNatsServer> {
  if (!natsServerInstalled) throw new Error("nats-server is not installed; run `npm run setup`");
  const directory = await mkdtemp(join(tmpdir(), "baton-nats-"));
  const server = new TestNatsServer(directory, host, await freePort(), storage);
  server.program = program;
  if (configuration !== undefined) await server.configure(configuration);
  await server.start();
  return server;
}

export class TestNatsServer implements AsyncDisposable {
  readonly host: string;
  readonly port: number;
  /** What the next `start` runs. */
  program: string = usualProgram;
  readonly #directory: string;
  readonly #storage: string;
  #process: ChildProcess | undefined;

  constructor(directory: string, host: string, port: number, storage = `jetstream { store_dir: "${directory}" }`) {
    this.#storage = storage;
    this.host = host;
    this.#directory = directory;
    this.port = port;
  }

  async configure(text: string): Promise<void> {
    const own = `listen: "${this.host}:${this.port}"\n${this.#storage}\n`;
    await writeFile(this.#configurationFile, own + text);
  }

  /** Resolves when the running server has loaded this configuration. */
  async reload(text: string): Promise<void> {
    await this.configure(text);
    const { stderr } = this.#process ?? {};
    if (!stderr) throw new Error("nats-server does not run");
    this.#process?.kill("SIGHUP");
    for await (const [logged] of on(stderr, "data", { signal: AbortSignal.timeout(startTimeoutMs) })) {
      if (logged.includes("Failed to reload")) throw new Error(logged);
      if (logged.includes("Reloaded server configuration")) return;
    }
  }

  get #configurationFile(): string {
    return join(this.#directory, "nats.conf");
  }

  get servers(): string[] {
    return [`${this.host}:${this.port}`];
  }

  /** Has a directory for each account. */
  get storeDirectory(): string {
    return join(this.#directory, "jetstream");
  }

  async start(): Promise<void> {
    // nats-server reads only settings again that no argument has set.
    const args = existsSync(this.#configurationFile)
      ? ["-c", this.#configurationFile]
      : ["-a", this.host, "-p", String(this.port), "-js", "-sd", this.#directory];
    this.#process = spawn(this.program, args, { stdio: ["ignore", "ignore", "pipe"] });
    // Otherwise a test would only show that its requests have timed out.
    this.#process.stderr?.setEncoding("utf8").on("data", (text: string) => {
      if (/^(?:panic|fatal error|goroutine \d+ \[running\]):/m.test(text)) process.stderr.write(`nats-server: ${text}`);
    });
    const signal = AbortSignal.timeout(startTimeoutMs);
    await waitFor(() => accepts(this.host, this.port), {
      signal,
      timeoutMs: startTimeoutMs,
      what: "nats-server to listen",
    });
  }

  /** Sends SIGKILL. This resembles a power failure, except that data survives that the kernel had already received. */
  async kill(): Promise<void> {
    const running = this.#process;
    this.#process = undefined;
    await killed(running);
  }

  /** Kills the server and deletes its data. */
  async wipe(): Promise<void> {
    await this.kill();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.wipe();
  }
}

async function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect(port, host);
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
