/**
 * Measures the processor time with which a gateway writes a state that moves one of many addresses. Prints the
 * milliseconds for the whole table, and their mean for a flip, and how many of the addresses each transaction names.
 */

import { type IpAddress, type Prefix, parseIpAddress, parsePrefix } from "../../../src/core/flow/address.ts";
import type { GatewayState } from "../../../src/core/node/state.ts";
import { KernelTable } from "../../../src/gateway/kernel-table.ts";
import { gatewayTable } from "../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";

const mappings = Number(process.argv[2]);
const flips = 31;
const devices = { publicDevice: "eth0", fabricDevice: "eth1", guardedDevices: [] };

const base: GatewayState = {
  fabric: [prefix("10.0.0.0/8")],
  publicPrefixes: [prefix("203.0.0.0/16")],
  probeSource: ip("192.0.2.1"),
  mappings: Array.from({ length: mappings }, (_, index) => ({
    address: ip(`203.0.${index >> 8}.${index & 255}`),
    private: ip(`10.1.${index >> 8}.${index & 255}`),
    generation: 1n,
  })),
  accepts: [],
  proofs: [],
};

const texts: string[] = [];
class CountingNftables extends Nftables {
  override run(...args: Parameters<Nftables["run"]>): ReturnType<Nftables["run"]> {
    texts.push(args[0]);
    return super.run(...args);
  }
}

using nftables = new CountingNftables();
const table = new KernelTable(nftables);
const wholeMs = timed(base, 1n);
const flipMs: number[] = [];
for (let flip = 1; flip <= flips; flip++) {
  const moved = {
    address: ip("203.0.0.0"),
    private: ip(flip % 2 === 1 ? "10.2.0.0" : "10.1.0.0"),
    generation: BigInt(flip),
  };
  flipMs.push(timed({ ...base, mappings: [moved, ...base.mappings.slice(1)] }, BigInt(flip + 1)));
}
const named = texts.map((text) => new Set(text.match(/203\.0\.\d+\.\d+/g)).size).filter((count) => count > 0);
console.log(JSON.stringify({ named, wholeMs, flipMs: flipMs.reduce((sum, ms) => sum + ms) / flips }));

/** Milliseconds to write the state to the kernel, without the time to compute the table. */
function timed(state: GatewayState, generation: bigint): number {
  const wanted = gatewayTable(devices, state, new Set());
  const before = process.threadCpuUsage();
  const outcome = table.write(wanted, { term: 1n, leader: "c1", generation, digest: "ab".repeat(32) });
  if (!outcome.ok) throw new Error(outcome.message);
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / 1_000;
}

function ip(text: string): IpAddress {
  const parsed = parseIpAddress(text);
  if (parsed === undefined) throw new Error(`${text} is no address`);
  return parsed;
}

function prefix(text: string): Prefix {
  const parsed = parsePrefix(text);
  if (parsed === undefined) throw new Error(`${text} is no prefix`);
  return parsed;
}
