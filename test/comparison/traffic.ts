/** All clients of one pair. */
import { askEveryMs, type Client, clientKinds } from "./clients.ts";
import { ports } from "./layout.ts";
import type { Pair } from "./pair.ts";
import { patienceMs } from "./sockets.ts";
import type { ClientGroup } from "./trait.ts";
import { traitsOf } from "./traits.ts";

const common: readonly ClientGroup[] = (["tcp", "pooled", "udp", "new-tcp", "new-udp"] as const).map((kind) => ({
  name: kind,
  kind,
}));
const groupSize = 3;

export class Traffic implements Disposable {
  readonly groups: readonly (ClientGroup & { readonly clients: readonly Client[] })[];
  /** Pooled connections send nothing meanwhile. */
  isPoolIdle = false;
  readonly #pair: Pair;
  readonly #timer = setInterval(() => this.#tick(), askEveryMs);

  constructor(pair: Pair) {
    this.#pair = pair;
    const place = pair.place("a");
    this.groups = [...common, ...traitsOf(pair.scenario).flatMap((trait) => trait.clients?.(place) ?? [])].map(
      (group) => {
        const { kind, from = "far", address = place.address, port = ports.server } = group;
        const sources =
          group.sources ?? Array.from({ length: kind.startsWith("new-") ? 1 : groupSize }, () => undefined);
        const target = { namespace: place.namespace(from), address, port };
        return {
          ...group,
          clients: sources.map((source) => clientKinds[kind]({ ...target, source }, () => pair.holder)),
        };
      },
    );
  }

  get #clients(): readonly Client[] {
    return this.groups.flatMap(({ clients }) => clients);
  }

  /** The names of the groups in which a client has had no answer since then. */
  unanswered(sinceMs: number): readonly string[] {
    return this.groups
      .filter(({ clients }) => clients.some(({ answeredAtMs }) => answeredAtMs < sinceMs))
      .map(({ name }) => name);
  }

  /**
   * Every event begins with clients that work. A client that still hung in the control would excuse any wait.
   * @param renews one client of each group connects again, so that the holder has connections after an earlier move
   */
  async prepare(renews: boolean): Promise<void> {
    const { machines } = this.#pair;
    const sinceMs = performance.now();
    for (const client of this.#clients) if (client.waitMs > patienceMs) client[Symbol.dispose]();
    if (renews) for (const { clients } of this.groups) clients[0]?.[Symbol.dispose]();
    await machines
      .until("answers", () => this.unanswered(sinceMs).length === 0, 20_000)
      .catch((cause: unknown) => {
        throw new Error(`these clients get no answer: ${this.unanswered(sinceMs).join(", ")}`, { cause });
      });
    await machines.pass(Math.max(...this.#clients.map((client) => client.prepare())));
    this.isPoolIdle = true;
    const pool = this.groups.flatMap(({ kind, clients }) => (kind === "pooled" ? clients : []));
    await machines.until("an idle pool", () => pool.every(({ isWaiting }) => !isWaiting));
  }

  /** A server behind the pair does not say which host has passed a connection on, so after a move it may be either. */
  begin(hasMoved: boolean): void {
    const { holder, standby } = this.#pair;
    for (const client of this.#clients)
      client.begin({ isKept: hasMoved && client.server !== holder, isAtStandby: client.server === standby });
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    for (const client of this.#clients) client[Symbol.dispose]();
  }

  #tick(): void {
    for (const { kind, clients } of this.groups)
      for (const client of clients) if (kind !== "pooled" || !this.isPoolIdle || client.isWaiting) client.tick();
  }
}
