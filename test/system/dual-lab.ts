/** A lab whose service has an IPv4 and an IPv6 address, with an actor for sockets on the client and on each instance. */
import { expect, vi } from "vitest";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import type { LabOptions } from "../../services/lab/options.ts";
import { Actor } from "./kernel/actor.ts";
import type { PeerCalls } from "./kernel/peer.script.ts";
import { addressesOf, LabFixture } from "./lab-fixture.ts";

export const families = ["ipv4", "ipv6"] as const;
export const instances = ["vm-a", "vm-b"] as const;
/** Options of `expect.poll`. */
export const soon = { timeout: 20_000, interval: 20 } as const;

/** Waits until `read` returns the value. Unlike `expect.poll`, it also works in hooks. */
export function eventually<T>(read: () => Promise<T>, value: T): Promise<void> {
  return vi.waitFor(async () => expect(await read()).toEqual(value), soon);
}

type Peers = Readonly<Record<"client1" | (typeof instances)[number], Actor<PeerCalls>>>;

export class DualLab implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly peers: Peers;
  readonly #resources: AsyncDisposableStack;
  /** Ids of the last two remaps. */
  remaps: readonly string[] = [];

  private constructor(fixture: LabFixture, peers: Peers, resources: AsyncDisposableStack) {
    this.fixture = fixture;
    this.peers = peers;
    this.#resources = resources;
  }

  static async start(
    theme: string,
    options: Partial<LabOptions> = {},
    environment: NodeJS.ProcessEnv = {},
  ): Promise<DualLab> {
    await using resources = new AsyncDisposableStack();
    const fixture = resources.use(await LabFixture.start(theme, { ...options, family: "dual" }, environment));
    const peer = async (host: string) =>
      resources.use(await Actor.start<PeerCalls>({ name: fixture.namespace(host) }, "peer.script.ts"));
    const peers = { client1: await peer("client1"), "vm-a": await peer("vm-a"), "vm-b": await peer("vm-b") };
    return new DualLab(fixture, peers, resources.move());
  }

  /** Moves both addresses with one command, and waits until both drain. */
  async remap(to: string, ...options: readonly string[]): Promise<void> {
    const addresses = families.map((family) => addressesOf[family].publicAddress);
    const result = await this.fixture.baton(
      "remap",
      ...addresses,
      "--to",
      to,
      "--linger=200ms",
      "--wait=draining",
      ...options,
    );
    if (result.code !== 0) throw new Error(await this.fixture.explain(result));
    this.remaps = [...new Set((result.json as RemapJson[]).map(({ id }) => id))];
    if (this.remaps.length !== addresses.length) throw new Error(`the command has shown these remaps: ${this.remaps}`);
  }

  completed(): Promise<RemapJson[]> {
    return Promise.all(this.remaps.map((id) => this.fixture.follow(id, ({ phase }) => phase === "completed")));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}
