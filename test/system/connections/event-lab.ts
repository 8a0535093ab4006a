/** A lab with a client whose connections have known ports, and a reader of their events. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect } from "vitest";
import { parse, stringify } from "yaml";
import {
  type ConnectionClosed,
  type ConnectionEvent,
  type ConnectionGap,
  connectionBatch,
  type GapCause,
} from "../../../src/core/api/connection-events.ts";
import { Actor, type Calls } from "../kernel/actor.ts";
import { privateOf } from "../lab-fixture.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";
import type { ReaderCalls } from "./plain-reader.script.ts";
import type { PortCalls } from "./ports.script.ts";

export const echoPort = 9_100;
export const portsFrom = (first: number, length: number): number[] => Array.from({ length }, (_, step) => first + step);
export const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: withinMs, interval: 200 });

/** How often each sequence of events occurs, such as "opened reset". Repeats are dropped by id. */
export function histories(events: readonly ConnectionEvent[], peerPorts: readonly number[]): Record<string, number> {
  const [wanted, seen] = [new Set(peerPorts), new Set<string>()];
  const lives = new Map<string, string[]>();
  for (const event of events) {
    if (event.event === "gap" || !wanted.has(event.peerPort) || seen.has(event.id)) continue;
    seen.add(event.id);
    const word = event.event === "closed" ? event.end : event.found ? "found" : "opened";
    lives.set(event.connection, [...(lives.get(event.connection) ?? []), word]);
  }
  const groups = Map.groupBy(lives.values(), (words) => words.join(" "));
  return Object.fromEntries([...groups].map(([history, { length }]) => [history, length]));
}

export async function startEventLab(theme: string, environment: NodeJS.ProcessEnv, resources: AsyncDisposableStack) {
  const lab = resources.use(await OperatedLab.start(theme, {}, environment));
  const actor = async <C extends Calls>(host: string, script: string): Promise<Actor<C>> =>
    resources.use(await Actor.start<C>({ name: lab.fixture.namespace(host) }, `../connections/${script}.script.ts`));
  const servers = new Map<string, Actor<PortCalls>>();
  for (const [host, own] of Object.entries(privateOf)) {
    const server = await actor<PortCalls>(host, "ports");
    await server.call("serve", echoPort, own);
    servers.set(host, server);
  }
  const [client, reader] = [
    await actor<PortCalls>("client1", "ports"),
    await actor<ReaderCalls>("tracker1", "plain-reader"),
  ];
  const fileOf = (service: string): string => lab.fixture.lab.directory.config(service);
  const settingsOf = (service: string) => parse(readFileSync(fileOf(service), "utf8"));
  const server: string = settingsOf("tracker1").nats.servers[0];
  const batches: ConnectionEvent[][] = [];
  const events = async (): Promise<ConnectionEvent[]> => {
    const read = await reader.call("read", server, batches.length + 1);
    batches.push(...read.map((message) => connectionBatch.parse(message).events));
    return batches.flat();
  };
  const gaps = async (): Promise<ConnectionGap[]> => (await events()).filter((event) => event.event === "gap");
  return {
    lab,
    client,
    servers,
    events,
    gaps,
    /** Removes the events that the test has read from the stream. */
    expire: () => reader.call("purge", server, batches.length + 1),
    /** For a new stream. */
    forget: () => void batches.splice(0),
    open: (ports: readonly number[], ...end: [] | ["close" | "reset"]) =>
      client.call("open", lab.address, echoPort, ports, ...end),
    expectHistories: async (ports: readonly number[], expected: Record<string, number>) =>
      await eventually(async () => histories(await events(), ports)).toEqual(expected),
    closed: async (port: number): Promise<ConnectionClosed[]> =>
      (await events()).flatMap((event) => (event.event === "closed" && event.peerPort === port ? [event] : [])),
    async expectGap(cause: GapCause, atMs: number): Promise<void> {
      const covers = ({ from, to }: ConnectionGap): boolean => Date.parse(from) <= atMs && atMs <= Date.parse(to);
      await eventually(async () => (await gaps()).filter(covers).map((gap) => gap.cause)).toContain(cause);
    },
    configure: (service: string, settings: object) =>
      writeFileSync(fileOf(service), stringify({ ...settingsOf(service), ...settings })),
  };
}

export type EventLab = Awaited<ReturnType<typeof startEventLab>>;
