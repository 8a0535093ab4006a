/**
 * HTTP/3 downloads between the server and the client of ngtcp2, gtlsserver and gtlsclient.
 *
 * The client writes into a named pipe, which this process reads slowly and checks. QUIC's flow control passes that pace
 * on to the server, so packets keep crossing the network until the download is told to finish.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import type { State } from "./protocol.ts";

const run = promisify(execFile);
const port = "443";
const fileName = "content";
/** The file begins with the name of its server. */
const nameBytes = 64;
const slowReadBytes = 4_096;
/** How long the file lasts at the slow pace. */
const fileMs = 80_000;
const fastPace: Pace = { bytes: 65_536, everyMs: 1 };
const windows = ["--max-data=64K", "--max-window=64K"];
/** Debian installs the server there. */
const env = { ...process.env, PATH: `${process.env["PATH"]}:/usr/sbin` };

interface Pace {
  readonly bytes: number;
  readonly everyMs: number;
}

export const http3Packages = "ngtcp2-client ngtcp2-server openssl";

export function hasHttp3Programs(): boolean {
  const programs = ["gtlsclient", "gtlsserver", "openssl"];
  return programs.every((program) => spawnSync(program, ["--help"], { env, stdio: "ignore" }).error === undefined);
}

/** Servers and their downloads. `prefix` is the command that runs a program at its place, such as `ip netns exec NAME`. */
export class Http3 implements AsyncDisposable {
  readonly #resources = new AsyncDisposableStack();
  readonly #slowPace: Pace;
  readonly #content: Buffer;

  /** `readEveryMs`: time between two reads of a download, until it is told to finish. */
  constructor(readEveryMs = 20) {
    this.#slowPace = { bytes: slowReadBytes, everyMs: readEveryMs };
    this.#content = randomBytes(Math.ceil(fileMs / readEveryMs) * slowReadBytes);
  }

  async serve(prefix: readonly string[], name: string): Promise<void> {
    const cwd = this.#directory();
    writeFileSync(join(cwd, fileName), Buffer.concat([Buffer.from(name.padEnd(nameBytes)), this.#content]));
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", "tls.key"];
    await run("openssl", ["req", "-x509", ...key, "-out", "tls.crt", "-subj", "/CN=localhost"], { cwd });
    this.#start([...prefix, "gtlsserver", "-q", "-d", ".", "*", port, "tls.key", "tls.crt"], cwd);
  }

  /** Resolves when the first bytes have arrived, or the download has failed. */
  async download(prefix: readonly string[], to: string): Promise<Download> {
    const cwd = this.#directory();
    await run("mkfifo", [fileName], { cwd });
    const pipe = openSync(join(cwd, fileName), constants.O_RDONLY | constants.O_NONBLOCK);
    const options = ["-q", "--exit-on-all-streams-close", "--download=.", ...windows];
    const client = this.#start([...prefix, "gtlsclient", ...options, to, port, `https://localhost/${fileName}`], cwd);
    const download = new Download(client, pipe, this.#content, this.#slowPace);
    await download.begun;
    return download;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #directory(): string {
    const directory = mkdtempSync(join(tmpdir(), "baton-http3-"));
    this.#resources.defer(() => rmSync(directory, { recursive: true, force: true }));
    return directory;
  }

  #start([program = "", ...args]: readonly string[], cwd: string): ChildProcess {
    const child = spawn(program, args, { cwd, env, stdio: "ignore", detached: true });
    this.#resources.defer(async () => {
      if (child.kill("SIGKILL")) await once(child, "exit");
    });
    return child;
  }
}

export class Download {
  /** Correct bytes so far. */
  bytes = 0;
  server = "";
  state: State = "connecting";
  failure: string | undefined;
  readonly #begun = Promise.withResolvers<void>();
  readonly #ended: Promise<void>;
  #pace: Pace;

  /** Takes over the descriptor `pipe`. The client ends by itself if its server is silent for 30 seconds. */
  constructor(client: ChildProcess, pipe: number, content: Buffer, pace: Pace) {
    this.#pace = pace;
    this.#ended = this.#read(client, pipe, content).then((failure) => {
      closeSync(pipe);
      this.failure = failure;
      this.state = failure === undefined ? "closed" : "failed";
      this.#begun.resolve();
    });
  }

  get begun(): Promise<void> {
    return this.#begun.promise;
  }

  /** Reads the rest at full speed. */
  finish(): Promise<void> {
    this.#pace = fastPace;
    return this.#ended;
  }

  /** Returns why the download has failed. */
  async #read(client: ChildProcess, pipe: number, content: Buffer): Promise<string | undefined> {
    for (; ; await delay(this.#pace.everyMs)) {
      const hasExited = client.exitCode !== null || client.signalCode !== null;
      const at = this.bytes - nameBytes;
      const piece = available(pipe, at < 0 ? -at : this.#pace.bytes);
      if (piece.length === 0 && hasExited) return at === content.length ? undefined : `ended after ${this.bytes} bytes`;
      if (at < 0) this.server += piece.toString().trim();
      else if (!piece.equals(content.subarray(at, at + piece.length))) return `wrong bytes after ${this.bytes}`;
      this.bytes += piece.length;
      if (this.bytes < nameBytes) continue;
      this.state = "open";
      this.#begun.resolve();
    }
  }
}

function available(pipe: number, bytesMax: number): Buffer {
  const buffer = Buffer.allocUnsafe(bytesMax);
  try {
    return buffer.subarray(0, readSync(pipe, buffer));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return buffer.subarray(0, 0);
    throw error;
  }
}
