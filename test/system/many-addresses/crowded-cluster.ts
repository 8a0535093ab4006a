/** A cluster whose instance vm-a has many addresses, on a LAN or behind a gateway. */

import { readFileSync, writeFileSync } from "node:fs";
import { parse, stringify } from "yaml";
import { fabricPrefixes } from "../../../services/lab/addresses.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { until } from "../../support/until.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";

/** The lab's own subnet is too small. */
const subnet = "10.78.0.0/22";
/** Each call on a LAN waits a second for another host that has the address. */
const addedAtOnce = 50;
const instances = ["vm-a", "vm-b"] as const;

export const numbered = (index: number, from = 0): string =>
  `10.78.${from + Math.floor(index / 250)}.${1 + (index % 250)}`;

export interface CrowdedCluster extends AsyncDisposable {
  readonly lab: OperatedLab;
  readonly addresses: readonly string[];
}

/** `tunnel`: a LAN whose addresses need tunnels as their channels. */
export async function startCrowdedCluster(
  way: "lan" | "tunnel" | "gateways",
  count: number,
  environment = {},
): Promise<CrowdedCluster> {
  const edge = way === "gateways" ? way : "lan";
  await using resources = new AsyncDisposableStack();
  const lab = resources.use(await OperatedLab.start("manyaddr", { edge }, environment));
  const indexes = Array.from({ length: way === "lan" ? count - 1 : count }, (_, index) => index);
  const added =
    edge === "lan" ? indexes.map((index) => numbered(index)) : indexes.map((index) => `203.0.113.${20 + index}`);
  if (edge === "lan") await widenLan(lab, count);
  else await replacePrivateAddresses(lab, indexes);
  if (way === "tunnel") await lab.calls.removeAddress(lab.address);
  const options = edge === "lan" ? { edge, tunnel: way === "tunnel" } : {};
  const add = (address: string) => lab.calls.addAddress(address, "vm-a", undefined, options);
  for (let at = 0; at < added.length; at += addedAtOnce) await Promise.all(added.slice(at, at + addedAtOnce).map(add));
  const addresses = way === "lan" ? [lab.address, ...added] : added;
  await untilServedBy("vm-a", lab.fixture.client(), addresses.slice(-1));
  const owned = resources.move();
  return { lab, addresses, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

async function widenLan(lab: OperatedLab, count: number): Promise<void> {
  // With the default budget, adding 1,000 addresses would take over six minutes.
  if (count > 10) await lab.configure("vm-a", "probesPerSecond: 250");
  await lab.fixture.exec("router1", "ip", "route", "add", subnet, "dev", "eth1");
}

/** Replaces the lab's addresses. Private addresses in two subnets would need tunnels. */
async function replacePrivateAddresses(lab: OperatedLab, indexes: readonly number[]): Promise<void> {
  const change = async (service: string, host: string, settings: object): Promise<void> => {
    const file = lab.fixture.lab.directory.config(service);
    writeFileSync(file, stringify({ ...parse(readFileSync(file, "utf8")), ...settings }));
    await lab.restart(host);
  };
  for (const { address } of await lab.calls.listAddresses()) await lab.calls.removeAddress(address);
  await lab.fixture.exec("gw1", "ip", "route", "add", subnet, "dev", "eth1");
  for (const { name, host, kind } of lab.fixture.lab.plan.services)
    if (kind === "coordinator") await change(name, host, { fabric: [...fabricPrefixes, subnet] });
  for (const [at, host] of instances.entries()) {
    const own = indexes.map((index) => numbered(index, 2 * at));
    await lab.fixture.exec(host, "sh", "-ec", own.map((address) => `ip address add ${address}/22 dev eth0`).join("\n"));
    await change(`agent-${host}`, host, { privateAddresses: own });
    await lab.connected(host);
  }
}

let groups = 0;

/** Waits until a new connection to each address reaches this server. */
export async function untilServedBy(server: string, client: Client, addresses: readonly string[]): Promise<void> {
  for (const to of addresses)
    await until(`${server} to serve ${to}`, withinMs, async () => {
      const group = `probe ${++groups}`;
      const [summary] = await client.open({ group, kind: "echo", to, count: 1 });
      await client.close(group);
      await client.forget(group);
      return summary?.servers[server] === 1;
    });
}

export interface HeldConnections {
  /** Lists the addresses whose connection this server has lost. */
  (server: string): Promise<string[]>;
  close(): Promise<unknown>;
}

/** Opens one connection to each address. */
export async function holdConnections(client: Client, addresses: readonly string[]): Promise<HeldConnections> {
  const name = `held ${++groups}`;
  for (const to of addresses)
    await client.open({ group: `${name} ${to}`, kind: "echo", to, count: 1, intervalMs: 2_000 });
  const lost = async (server: string): Promise<string[]> => {
    const summaries = await Promise.all(addresses.map((to) => client.ping(`${name} ${to}`)));
    return addresses.filter(
      (_, at) => summaries[at]?.[0]?.states.open !== 1 || summaries[at]?.[0]?.servers[server] !== 1,
    );
  };
  return Object.assign(lost, { close: () => Promise.all(addresses.map((to) => client.close(`${name} ${to}`))) });
}
