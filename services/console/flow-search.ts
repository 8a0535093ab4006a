/** Searches the connections of an address by their client. */
import { z } from "zod";
import { parseIpAddress, parsePrefix, prefixContains } from "../../src/core/flow/address.ts";
import type { Flow } from "../../src/core/flow/flow.ts";

export const flowsShownMax = 500;

/** `client`: an address, a network, or the beginning of an address. */
export const flowSearch = z.object({ address: z.string().max(256), client: z.string().max(256) });
export type FlowSearch = z.output<typeof flowSearch>;

export interface FoundFlows {
  /** Only a cluster knows when a connection has opened. */
  readonly flows: readonly (Pick<Flow, "key" | "state" | "owner"> & Partial<Pick<Flow, "via" | "openedAtMs">>)[];
  /** More connections may match. */
  readonly isCut: boolean;
}

export function clientFilter(wanted: string): (flow: Pick<Flow, "key">) => boolean {
  const peer = parseIpAddress(wanted);
  if (peer !== undefined) return ({ key }) => key.peer === peer;
  if (!wanted.includes("/")) return ({ key }) => key.peer.startsWith(wanted.toLowerCase());
  const network = parsePrefix(wanted);
  if (network === undefined) throw new Error(`${wanted} is not a network like 198.51.100.0/24`);
  return ({ key }) => prefixContains(network, key.peer);
}
