/** The two runs in which connection events must match a client's log. CI and the soak differ only in the size. */
import { expect } from "vitest";
import { differences } from "./compare.ts";
import { addresses, type LoggedLab, type Outcome } from "./logged-lab.ts";

export interface Size {
  /** The client makes at least so many. */
  readonly connections: number;
  /** Each makes up to 34 connections a second. */
  readonly workers: number;
}

export async function withoutFaults(site: LoggedLab, { connections, workers }: Size): Promise<Outcome> {
  const pass = (): Promise<void> => site.pass(connections / 5);
  await site.client.call("start", addresses, workers);
  await pass();
  const there = await site.move("vm-b", pass);
  await pass();
  const back = await site.move("vm-a", pass);
  await pass();
  const outcome = await site.compare();
  const { log, events, gaps } = outcome;
  expect(gaps).toEqual([]);
  expect(events.length).toBe(2 * log.length);
  const remaps = events.flatMap((event) => (event.event === "closed" ? (event.remap ?? []) : []));
  expect(new Set(remaps)).toEqual(new Set([...there, ...back]));
  expect(differences(log.slice(1), events), "the comparison finds a surplus").toHaveLength(1);
  expect(differences(log, events.slice(0, -1)), "the comparison finds a loss").toHaveLength(1);
  return outcome;
}

export async function withFaults(site: LoggedLab, { connections, workers }: Size): Promise<Outcome> {
  const { lab, client } = site;
  const pass = (): Promise<void> => site.pass(connections / 10);
  /** Some connections end in the outage, some begin in it, some do both, and some outlast it. */
  const outage = async (kill: () => Promise<void>, restart: () => unknown): Promise<void> => {
    for (const group of ["ending", "outlasting"]) await client.call("hold", group, addresses);
    await site.caughtUp();
    await kill();
    await client.call("release", "ending");
    for (const group of ["beginning", "within"]) await client.call("hold", group, addresses);
    await pass();
    await client.call("release", "within");
    await restart();
    await site.caughtUp();
    await pass();
    for (const group of ["beginning", "outlasting"]) await client.call("release", group);
  };
  const crash = (host: string): Promise<void> =>
    outage(
      () => lab.kill(host),
      () => lab.restart(host),
    );

  await client.call("start", addresses, workers);
  await crash("nats1");
  let agentCrash = { from: "", to: "" };
  await site.move("vm-b", async () => {
    await crash("tracker1");
    // A gap begins at the agent's last checkpoint. These waits keep the other faults outside it.
    const from = await site.checkpoint("vm-b");
    await crash("vm-b");
    await site.checkpoint("vm-b");
    agentCrash = { from, to: new Date().toISOString() };
  });
  await outage(
    () => site.killSubscriber(),
    () => site.startSubscriber(),
  );
  await site.move("vm-a", async () => await crash(await lab.leader()));

  const outcome = await site.compare();
  const { events, gaps } = outcome;
  expect(new Set(gaps.map(({ cause, instance }) => `${cause} ${instance}`))).toEqual(new Set(["agent-down vm-b"]));
  expect(gaps.filter(({ from, to }) => from < agentCrash.from || to > agentCrash.to)).toEqual([]);
  expect(site.repeated.has(events[0]?.id ?? ""), "the subscriber has begun again").toBe(false);
  return outcome;
}
