/** `baton __complete KIND WORD...`, which the completion scripts run. It prints names that the cluster or this host has now. */
import { parseArgs } from "node:util";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { agentEdges, gatewaysEdge } from "../../../src/core/api/edge.ts";
import { shippedDrivers } from "../../../src/core/remap/edges/driver-contract.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { type HostSettings, hostSettings } from "../../../src/runtime/host-settings.ts";
import { endAtClosedPipe, exitAfterOutput } from "../process-end.ts";
import { createShell, type Shell, usableEndpoints } from "../shell.ts";
import { processTerminal } from "../terminal.ts";

interface Source {
  ofHost?(settings: HostSettings): readonly string[];
  ofCluster?(coordinators: BatonClient): Promise<readonly string[]>;
}

const clusterWaitMs = 1_000;
/** Shells expand other characters. */
const plainWord = /^[\w.:,-]+$/;

const names = (list: readonly { readonly name: string }[] = []): string[] => list.map(({ name }) => name);
const addresses = (list: readonly { readonly address: string }[] = []): string[] => list.map(({ address }) => address);
const floating = ({ agent }: HostSettings): string[] => addresses(agent?.floating);
const drivers = ({ coordinator }: HostSettings): string[] => [...shippedDrivers, ...names(coordinator?.edges)];

const sources = {
  address: { ofCluster: async (client) => addresses(await client.listAddresses()) },
  floating: { ofHost: floating },
  "any-address": {
    ofHost: floating,
    ofCluster: async (client) =>
      addresses([...(await client.listAddresses()), ...(await client.listFloatingAddresses())]),
  },
  instance: { ofCluster: async (client) => names(await client.listInstances()) },
  gateway: { ofCluster: async (client) => names(await client.listGateways()) },
  driver: { ofHost: drivers },
  edge: {
    ofHost: (settings) => [gatewaysEdge, ...agentEdges, ...drivers(settings)],
    ofCluster: async (client) => (await client.listAddresses()).flatMap(({ edge }) => edge?.name ?? []),
  },
  remap: {
    ofCluster: async (client) =>
      (await client.listRemaps({ openOnly: true })).flatMap(({ address, id }) => [address, id]),
  },
  evacuation: { ofCluster: async (client) => (await client.listEvacuations()).map(({ id }) => id) },
} satisfies Record<string, Source>;

/** With three dots, the command takes several. */
export type ValueKind = `${keyof typeof sources}${"" | "..."}`;

export async function run([kind = "", ...words]: readonly string[]): Promise<never> {
  endAtClosedPipe();
  const shell = createShell(processTerminal(process.env), process.env, systemClock, new AbortController().signal);
  shell.terminal.write((await offeredValues(shell, kind, words, clusterWaitMs)).map((value) => `${value}\n`).join(""));
  return await exitAfterOutput(0);
}

/** `words`: the command line, up to the word that is being typed. */
export async function offeredValues(
  shell: Shell,
  kind: string,
  words: readonly string[],
  waitMs: number,
): Promise<string[]> {
  const source: Source = Object.entries(sources).find(([name]) => name === kind.replace("...", ""))?.[1] ?? {};
  const [earlier, current = ""] = [words.slice(0, -1), words.at(-1)];
  const all = [
    ...(source.ofHost?.(hostSettings(optionIn(earlier, "directory") ?? shell.env["BATON_DIRECTORY"])) ?? []),
    ...(await askCluster(shell, source, optionIn(earlier, "endpoint"), waitMs).catch(() => [])),
  ];
  const listStart = current.slice(0, current.lastIndexOf(",") + 1);
  const typed = new Set([...earlier, ...listStart.split(",")]);
  if (!kind.endsWith("...") && all.some((value) => typed.has(value))) return [];
  return [...new Set(all)]
    .filter((value) => !typed.has(value))
    .map((value) => `${listStart}${value}`)
    .filter((word) => word.startsWith(current) && plainWord.test(word));
}

function optionIn(args: string[], name: string): string | undefined {
  const value = parseArgs({ args, strict: false, options: { [name]: { type: "string" } } }).values[name];
  return typeof value === "string" ? value : undefined;
}

async function askCluster(
  shell: Shell,
  { ofCluster }: Source,
  endpoint: string | undefined,
  waitMs: number,
): Promise<readonly string[]> {
  if (ofCluster === undefined) return [];
  const endpoints = await usableEndpoints(shell, endpoint === undefined ? {} : { endpoint });
  const { BatonClient } = await import("../../../src/cluster/rpc/client/baton-client.ts");
  using coordinators = new BatonClient(endpoints, { signal: shell.clock.timeout(waitMs, shell.signal) });
  return await ofCluster(coordinators);
}
