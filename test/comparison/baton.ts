/** Uses one version of baton on a pair's hosts, as an operator and systemd do. */
import { randomBytes } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { dataPorts, type Host, ports } from "./layout.ts";
import type { Machines } from "./machines.ts";
import { askOnce } from "./sockets.ts";
import type { Place } from "./trait.ts";

const admin = { address: "127.0.0.1", port: 9400 };
/** For how long an agent may try to reach its peer in a set-up in which it need not succeed. */
const tryingMs = 8_000;
/** The ports of the common server, which is no program that `init` knows. */
const included = `${ports.server},${ports.published},${dataPorts.a}-${dataPorts.b + dataPorts.count}`;

interface Entry {
  readonly address: string;
  readonly peer: string;
}

export class Baton {
  readonly #program: string;
  readonly #machines: Machines;
  readonly #bootIds = new Map<Host, string>();
  /** A drain has begun, even if it was refused. */
  hasPlanned = false;

  constructor(program: string, machines: Machines) {
    this.#program = program;
    this.#machines = machines;
  }

  /** Linux shares the processors among sessions. In this process's session, commands and all clients would delay each other. */
  floating(place: Place, words: string): Promise<string> {
    return this.#machines.sh(place.host, `exec setsid --wait ${this.#floatingCommand(place, words)}`);
  }

  async add(place: Place, entries: readonly Entry[], keep?: string): Promise<void> {
    for (const { address, peer } of entries)
      await this.floating(place, `add ${address} --peer ${peer}${keep ? ` --keep ${keep}` : ""}`);
  }

  /** @param namesAddresses otherwise the command takes all of keepalived's */
  async init(place: Place, entries: readonly Entry[], namesAddresses: boolean): Promise<void> {
    for (const { address, peer } of entries)
      await this.floating(place, `init ${namesAddresses ? address : ""} --peer ${peer} --include ${included} --yes`);
  }

  /** Returns when a peer has taken over, or the command has refused. Throws if it fails later than that. */
  async startDrain(place: Place, options: string): Promise<{ isRefused: boolean; output: string }> {
    this.hasPlanned = true;
    rmSync(place.file("drain.log"), { force: true });
    this.#machines.start(place.host, "drain", this.#floatingCommand(place, `drain ${options}`));
    const { match, output } = await this.#untilDrainSays(place, /has taken \S+ over/);
    if (match === undefined && output.includes("The peers are ready")) throw new Error(output);
    return { isRefused: match === undefined, output };
  }

  /** Runs the command that the drain's warning about a hung server gives. */
  async followWarning(place: Place): Promise<void> {
    const { match, output } = await this.#untilDrainSays(
      place,
      /(?<=baton floating )wait \S+ --deadline 1s --on-deadline cut/,
    );
    if (match === undefined) throw new Error(`the drain gave no command: ${output}`);
    await this.floating(place, match);
  }

  /** Namespaces share the kernel's id of the boot, so the host's processes get another one. */
  noteBoot(host: Host): void {
    this.#bootIds.set(host, randomBytes(16).toString("hex"));
  }

  /** Runs the commands of baton-agent-gate.service. */
  async loadGate({ host, file }: Place): Promise<void> {
    const root = join(this.#program, "../..");
    const commands = "s/^ExecCondition=(.*)/\\1 || exit 0/p; s/^ExecStart(Post)?=//p";
    const paths = `s|/opt/baton|${root}|g; s|/etc/baton|${file("baton")}|g`;
    await this.#machines.sh(
      host,
      `export ${this.#bootId(host)}; script=$(sed -nE '${paths}; ${commands}' '${root}/packaging/systemd/baton-agent-gate.service'); eval "$script"`,
    );
  }

  async start(place: Place): Promise<void> {
    const { host, file } = place;
    const listen = `BATON_ADMIN_LISTEN=${admin.address}:${admin.port}`;
    this.#machines.start(
      host,
      "agent",
      `env ${this.#bootId(host)} ${listen} '${this.#program}' agent --config ${file("baton/agent.yaml")}`,
    );
    await this.#machines.until(`the agent at ${host}`, () => this.#readiness(place));
  }

  /** Asks /readyz, because each `floating list` would cost a process. */
  async untilReady(place: Place, mayFail: boolean): Promise<void> {
    const endMs = mayFail ? performance.now() + tryingMs : Number.POSITIVE_INFINITY;
    const isDone = async (): Promise<boolean> =>
      (await this.#readiness(place))?.includes(" 200 ") || performance.now() > endMs;
    await this.#machines.until(`the agent at ${place.host} to be ready`, isDone, 40_000);
  }

  async untilFree(place: Place): Promise<void> {
    await this.floating(place, "wait --deadline 20s");
  }

  #bootId(host: Host): string {
    return `SYSTEM_BOOT_ID=${this.#bootIds.get(host) ?? ""}`;
  }

  #floatingCommand({ host, file }: Place, words: string): string {
    return `env ${this.#bootId(host)} '${this.#program}' floating ${words} --directory ${file("baton")}`;
  }

  async #untilDrainSays(
    { host, file }: Place,
    pattern: RegExp,
  ): Promise<{ match: string | undefined; output: string }> {
    const read = (): string => readFileSync(file("drain.log"), "utf8");
    await this.#machines.until(
      `the drain to say ${pattern}`,
      () => pattern.test(read()) || this.#machines.running(host, "drain").length === 0,
    );
    const output = read();
    return { match: pattern.exec(output)?.[0], output };
  }

  #readiness({ host, namespace }: Place): Promise<string | undefined> {
    if (this.#machines.running(host, "agent").length === 0) throw new Error(`the agent at ${host} has ended`);
    return askOnce({ namespace: namespace(host), ...admin }, "GET /readyz HTTP/1.0\r\n\r\n");
  }
}
