/** Uses one version of baton on a pair's hosts, as an operator and systemd do. */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import type { Machines } from "./machines.ts";
import { askOnce } from "./sockets.ts";
import type { Place } from "./trait.ts";

const admin = { address: "127.0.0.1", port: 9400 };
/** For how long an agent may try to reach its peer in a set-up in which it need not succeed. */
const tryingMs = 8_000;

export class Baton {
  readonly #program: string;
  readonly #machines: Machines;

  constructor(program: string, machines: Machines) {
    this.#program = program;
    this.#machines = machines;
  }

  floating({ host, file }: Place, words: string): Promise<string> {
    return this.#machines.sh(host, `'${this.#program}' floating ${words} --directory ${file("baton")}`);
  }

  /** `willWait`: with the default of `udpIdleMs`, `floating wait` would take two minutes. */
  async add(
    place: Place,
    entries: readonly { address: string; peer: string }[],
    willWait: boolean,
    keep?: string,
  ): Promise<void> {
    for (const { address, peer } of entries)
      await this.floating(place, `add ${address} --peer ${peer}${keep ? ` --keep ${keep}` : ""}`);
    if (willWait) appendFileSync(place.file("baton/agent.yaml"), "udpIdleMs: 5000\n");
  }

  /** Runs the commands of baton-agent-gate.service. */
  async loadGate({ host, file }: Place): Promise<void> {
    const root = join(this.#program, "../..");
    const commands = "s/^ExecCondition=(.*)/\\1 || exit 0/p; s/^ExecStart(Post)?=//p";
    const paths = `s|/opt/baton|${root}|g; s|/etc/baton|${file("baton")}|g`;
    await this.#machines.sh(
      host,
      `script=$(sed -nE '${paths}; ${commands}' '${root}/packaging/systemd/baton-agent-gate.service'); eval "$script"`,
    );
  }

  async start(place: Place): Promise<void> {
    const { host, file } = place;
    const listen = `BATON_ADMIN_LISTEN=${admin.address}:${admin.port}`;
    this.#machines.start(host, "agent", `env ${listen} '${this.#program}' agent --config ${file("baton/agent.yaml")}`);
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

  #readiness({ host, namespace }: Place): Promise<string | undefined> {
    if (this.#machines.running(host, "agent").length === 0) throw new Error(`the agent at ${host} has ended`);
    return askOnce({ namespace: namespace(host), ...admin }, "GET /readyz HTTP/1.0\r\n\r\n");
  }
}
