/**
 * Runs the released libraries beside the present ones. Whatever a released one accepts, the present one must accept too, and send
 * the same request. `LIBRARY_SEED` draws other combinations of values.
 */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { unpackLibrary } from "../subscribers/event-source.ts";
import { clientCalls, otherClientMethods } from "./client-calls.ts";
import { type Caller, callsOf, compare, type Findings, remembering } from "./comparison.ts";
import { differences } from "./differences.ts";
import { eventsCalls } from "./events-calls.ts";
import { startRecordingLeader } from "./recording-leader.ts";
import { startRecordingNats } from "./recording-nats.ts";

const releases = ["0.6.0", "0.7.0"] as const;
type Version = (typeof releases)[number] | "present";

const seed = Number(process.env["LIBRARY_SEED"] ?? 1);
const calls = { client: callsOf(clientCalls, seed, 15), events: callsOf(eventsCalls, seed, 10) };
type Library = keyof typeof calls;

interface Loaded extends Readonly<Record<Library, Caller>> {
  readonly clientMethods: readonly string[];
  readonly eventsMethods: readonly string[];
}

const resources = new AsyncDisposableStack();
const versions = {} as Record<Version, Loaded>;

beforeAll(async () => {
  const leader = resources.use(await startRecordingLeader());
  const nats = resources.use(await startRecordingNats());
  for (const version of [...releases, "present"] as const) {
    const root = version === "present" ? repositoryRoot : resources.use(unpackLibrary(version)).root;
    const { BatonClient } = await import(join(root, "src/sdk/client/client.ts"));
    const { BatonEvents } = await import(join(root, "src/sdk/events/events.ts"));
    versions[version] = {
      client: remembering(leader.callerOf(BatonClient)),
      events: remembering(nats.callerOf(BatonEvents)),
      clientMethods: Object.getOwnPropertyNames(BatonClient.prototype),
      eventsMethods: Object.getOwnPropertyNames(BatonEvents.prototype),
    };
  }
});

afterAll(() => resources.disposeAsync());

function findings(library: Library, released: Version, newer: Version): Promise<Findings> {
  return compare(calls[library], versions[released][library], versions[newer][library]);
}

it.each(releases)(`baton/client sends what version %s has sent, with the seed ${seed} (B12)`, async (release) => {
  const { faults, compared } = await findings("client", release, "present");
  expect(faults).toEqual([]);
  expect(compared).toEqual(new Set(versions[release].clientMethods.filter((one) => !otherClientMethods.includes(one))));
});

it.each(releases)(`baton/events sends what version %s has sent, with the seed ${seed} (B12)`, async (release) => {
  const { faults, compared } = await findings("events", release, "present");
  expect(faults).toEqual([]);
  expect(compared).toEqual(new Set(versions[release].eventsMethods.filter((one) => Object.hasOwn(eventsCalls, one))));
});

it("each listed difference exists", async () => {
  const shown = new Set<string>();
  for (const library of ["client", "events"] as const)
    for (const release of releases)
      for (const name of (await findings(library, release, "present")).shown) shown.add(name);
  expect(shown).toEqual(new Set(Object.keys(differences)));
});

it.each([
  ["events", "connections.0.from = { after: null }"],
  ["client", "planEvacuation.0.policy = false"],
  ["client", "planEvacuation.0.policy.follow = 0"],
  ["client", "planEvacuation.0.policy.follow = 1"],
  ["client", "planEvacuation.0.policy.name = 'nightly'"],
] as const)("finds that baton/%s of version 0.7.0 refuses %s, which 0.6.0 has accepted", async (library, call) => {
  const { faults } = await findings(library, "0.6.0", "0.7.0");
  expect(faults.find((fault) => fault.startsWith(`${call}: `))).toMatch(/: was \{"sent".*, is \{"refused"/);
});
