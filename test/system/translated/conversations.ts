/** A client's TCP connections and UDP flows to published ports of the lab's public addresses, in both families. */
import { expect, vi } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { type Protocol, protocols } from "../../../src/core/flow/flow.ts";
import { families } from "../dual-lab.ts";
import { Actor } from "../kernel/actor.ts";
import { addressesOf, type LabFixture } from "../lab-fixture.ts";
import type { EndCalls } from "./ends.script.ts";

export type Ends = Actor<EndCalls>;
export const everywhere = ["0.0.0.0", "::"] as const;

export function startEnds(namespace: string): Promise<Ends> {
  return Actor.start<EndCalls>({ name: namespace }, "../translated/ends.script.ts");
}

const publicAddresses = families.map((family) => addressesOf[family].publicAddress);

interface OpenOptions {
  readonly over?: readonly Protocol[];
  readonly withinMs?: number;
  readonly to?: readonly string[];
}

/** One conversation for each address, protocol and port. */
export class Conversations {
  readonly #client: Ends;
  readonly #patience: { readonly timeout: number; readonly interval: number };
  /** The name of the server that must answer, by the key of the conversation. */
  readonly #servers = new Map<string, string>();

  private constructor(client: Ends, timeout: number) {
    this.#client = client;
    this.#patience = { timeout, interval: 100 };
  }

  /** Opens them without sending anything. `servers` has the name of the server that must answer at each port. */
  static async open(
    client: Ends,
    servers: ReadonlyMap<number, string>,
    { over = protocols, withinMs = 15_000, to = publicAddresses }: OpenOptions = {},
  ): Promise<Conversations> {
    const self = new Conversations(client, withinMs);
    const group = ++groups;
    for (const [port, server] of servers)
      for (const address of to)
        for (const protocol of over) {
          const key = `${protocol} ${address} ${port} #${group}`;
          await client.call("open", key, protocol, address, port);
          self.#servers.set(key, server);
        }
    return self;
  }

  withoutUdp(): Conversations {
    const part = new Conversations(this.#client, this.#patience.timeout);
    for (const key of this.#connections()) part.#servers.set(key, this.#servers.get(key) ?? "");
    return part;
  }

  say(text: string): Promise<void> {
    return this.#client.call("say", [...this.#servers.keys()], text);
  }

  /** Sends one message in each conversation, so that a lost datagram fails the test. */
  async expectAnswers(text: string): Promise<void> {
    await this.say(text);
    await this.expectHeard(text);
  }

  repeatUntilAnswered(text: string): Promise<void> {
    return this.#expect(this.#answersTo(text), () => this.say(text));
  }

  expectHeard(text: string): Promise<void> {
    return this.#expect(this.#answersTo(text));
  }

  /** Sends nothing, like a client that only listens. */
  expectReset(): Promise<void> {
    return this.#expect(this.#connections().map((key) => [key, "ECONNRESET"]));
  }

  async close(): Promise<void> {
    await this.#client.call("close", [...this.#servers.keys()]);
    await this.#expect(this.#connections().map((key) => [key, "closed"]));
  }

  #connections(): string[] {
    return [...this.#servers.keys()].filter((key) => key.startsWith("tcp"));
  }

  #answersTo(text: string): [string, string][] {
    return [...this.#servers].map(([key, server]) => [key, `${server} ${text}`]);
  }

  #expect(wanted: readonly (readonly [string, string])[], beforeEach?: () => Promise<void>): Promise<void> {
    const keys = wanted.map(([key]) => key);
    const check = async () => {
      await beforeEach?.();
      expect(await this.#client.call("heard", keys)).toEqual(Object.fromEntries(wanted));
    };
    return vi.waitFor(check, this.#patience);
  }
}

let groups = 0;

/** Expects that a server has got a reset on each of its TCP connections. */
export function expectServerReset(backend: Ends, server: string): Promise<void> {
  const endings = async () => (await backend.call("heardBy", server)).filter((heard) => !heard.startsWith("udp"));
  return vi.waitFor(async () => expect(await endings()).toEqual(families.map(() => "ECONNRESET")), { timeout: 15_000 });
}

/** For a moment after a switch, new UDP flows still go to the previous holder. */
export async function untilUdpSettled(listSets: () => Promise<string>): Promise<void> {
  await vi.waitFor(async () => expect(await listSets()).not.toMatch(/set udp_settling[^}]*elements/), {
    timeout: 30_000,
  });
}

/** Cuts the drains, and returns their reports. */
export async function cutAll(fixture: LabFixture, ids: readonly string[], withinMs?: number): Promise<RemapJson[]> {
  for (const id of ids) expect(await fixture.baton("remaps", "cut", id, "--yes")).toMatchObject({ code: 0 });
  return await Promise.all(ids.map((id) => fixture.follow(id, ({ phase }) => phase === "completed", withinMs)));
}
