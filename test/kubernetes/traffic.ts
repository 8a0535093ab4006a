/** Flows of the measuring client to Services, and what became of each. */
import { setTimeout as delay } from "node:timers/promises";
import { monotonicMs } from "../../services/lab/traffic/clock.ts";
import { Client } from "../../services/lab/traffic/driver.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { eventually } from "./cluster.ts";
import type { Service } from "./services.ts";

/** An idle connection sends one message at the end, and a silent one only its FIN. New flows last {@link lifeMs}. */
export type FlowKind = "busy" | "idle" | "silent" | "udp" | "new" | "new udp";

interface Group {
  readonly service: Service;
  readonly address: IpAddress;
  readonly kind: FlowKind;
}

export interface Flow extends Group {
  /** The pod that answered first. Empty if none did. */
  readonly pod: string;
  /** The client's, for TCP. */
  readonly port?: number;
  readonly openedAtMs: number;
  readonly endedAtMs: number;
  /** TCP: the longest wait for an answer. UDP: the time of all lost datagrams. */
  readonly waitedMs: number;
  readonly failure: string | undefined;
}

export const lifeMs = 4_000;
const intervalMs = 500;
/** A UDP flow has "no answers" if it loses several datagrams in this last part of its life. */
export const judgedMs = 1_500;
/** Of so many new flows, one is UDP. */
const udpEvery = 6;

export const isUdp = ({ kind }: Flow): boolean => kind.endsWith("udp");
export const isBroken = ({ failure }: Flow): boolean => failure !== undefined;

export class Traffic implements AsyncDisposable {
  readonly #client: Client;
  readonly #targets: readonly Omit<Group, "kind">[];
  readonly #finished = Promise.withResolvers<void>();
  readonly #groups: Promise<Flow[]>[] = [];
  #arrivals: NodeJS.Timeout | undefined;

  /** `network`: the path of the client's namespace. */
  constructor(network: string, services: readonly Service[]) {
    this.#client = new Client(["nsenter", `--net=${network}`]);
    this.#targets = services.flatMap((service) => service.addresses.map((address) => ({ service, address })));
  }

  /** Opens `count` flows of each kind to each address. They last until {@link finish}. */
  async open(count: number, kinds: readonly FlowKind[] = ["busy", "idle", "silent", "udp"]): Promise<void> {
    const groups = this.#targets.flatMap((target) => kinds.map((kind) => ({ ...target, kind })));
    for (const group of groups)
      await Promise.all(Array.from({ length: count }, () => this.#begin(group, () => this.#finished.promise)));
  }

  /** Opens new flows to each address until {@link finish}. */
  keepArriving(perSecond: number): void {
    let turn = 0;
    this.#arrivals = setInterval(() => {
      const kind = ++turn % udpEvery === 0 ? "new udp" : "new";
      for (const target of this.#targets) void this.#begin({ ...target, kind }, () => delay(lifeMs));
    }, 1_000 / perSecond);
  }

  /** Lets each flow that is not idle send several messages. */
  async flow(): Promise<void> {
    await delay(4 * intervalMs);
  }

  untilNoneAt(pod: string): Promise<void> {
    return eventually(`${pod} has no connections`, async () => {
      await delay(intervalMs);
      const { kinds } = await this.#client.report();
      return !kinds.some(({ servers, states }) => pod in servers && (states.open ?? states.closing) !== undefined);
    });
  }

  async finish(): Promise<Flow[]> {
    clearInterval(this.#arrivals);
    this.#finished.resolve();
    return (await Promise.all(this.#groups)).flat();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await using _client = this.#client;
    await this.finish();
  }

  /** Resolves when the flow is open, or has failed. */
  async #begin(about: Group, lifetime: () => Promise<void>): Promise<void> {
    const { address: to, kind } = about;
    const [group, openedAtMs] = [String(this.#groups.length), monotonicMs()];
    const terms = { group, to, count: 1, intervalMs: kind === "idle" || kind === "silent" ? 0 : intervalMs };
    const udp = kind.endsWith("udp");
    const opened = udp ? this.#client.datagrams(terms) : this.#client.open({ ...terms, kind: "echo" });
    const end = () => (udp ? this.#endUdp(group, about, openedAtMs) : this.#endTcp(group, about));
    this.#groups.push(opened.then(lifetime).then(end));
    await opened;
  }

  async #endTcp(group: string, about: Group): Promise<Flow[]> {
    await Promise.all([about.kind === "idle" && this.#client.ping(group), this.#client.close(group)]);
    const { records, nowMs } = await this.#client.report({ group, records: true });
    await this.#client.forget(group);
    return records.map(({ server, localPort, openedAtMs, endedAtMs = nowMs, longestSilenceMs, failure }) => ({
      ...about,
      pod: server,
      port: localPort,
      openedAtMs,
      endedAtMs,
      waitedMs: longestSilenceMs,
      failure,
    }));
  }

  async #endUdp(group: string, about: Group, openedAtMs: number): Promise<Flow[]> {
    const endedAtMs = monotonicMs();
    const { servers, lostAtMs } = await this.#client.collect(group, { end: true });
    const [pod = "", second] = Object.keys(servers).join().split(", ");
    const isSilent = pod === "" || lostAtMs.filter((atMs) => atMs > endedAtMs - judgedMs).length > 1;
    const failure = second === undefined ? (isSilent ? "no answers" : undefined) : `went on at ${second}`;
    return [{ ...about, pod, openedAtMs, endedAtMs, waitedMs: lostAtMs.length * intervalMs, failure }];
  }
}

/** A line for each broken flow. */
export function failures(flows: readonly Flow[]): string[] {
  const time = (atMs: number) => new Date(Date.now() - monotonicMs() + atMs).toISOString().slice(11, 23);
  return flows
    .filter(isBroken)
    .map(({ kind, port = "-", address, pod, openedAtMs, endedAtMs, failure }) =>
      [kind, port, address, pod, time(openedAtMs), time(endedAtMs), failure].join(" "),
    );
}
