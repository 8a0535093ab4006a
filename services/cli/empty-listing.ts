/** An empty list may mean that the store was lost. A listing then says that, and not that there is nothing. */

import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { Json } from "../../src/core/api/json.ts";
import { heldBack, storeLostAdvice } from "../../src/core/status/findings.ts";
import type { Line } from "./render/text.ts";
import type { CommonOptions, Shell } from "./shell.ts";

/** A new leader lists its nodes only when they have had time to connect. */
const waitMs = 3_000;

export interface Listing {
  readonly isEmpty: boolean;
  readonly json: () => Json;
  readonly lines: () => readonly Line[];
}

/** With --json the list is printed as it is, and held-back nodes are named on standard error. */
export async function printListing(
  { terminal, signal }: Shell,
  coordinators: BatonClient,
  options: CommonOptions,
  { isEmpty, json, lines }: Listing,
): Promise<void> {
  const doubt = isEmpty ? await storeDoubt(coordinators) : undefined;
  signal.throwIfAborted();
  if (options.json) terminal.json(json());
  else if (doubt === undefined) terminal.lines(lines());
  else terminal.write(`${doubt.text}\n`);
  if (options.json && doubt?.isCertain) terminal.note(`warning: ${doubt.text}`);
}

async function storeDoubt(coordinators: BatonClient): Promise<{ text: string; isCertain: boolean } | undefined> {
  const bounds = { timeoutMs: waitMs };
  const lists = await Promise.all([coordinators.listInstances(bounds), coordinators.listGateways(bounds)]).catch(
    () => undefined,
  );
  if (lists === undefined)
    return {
      text: "The list is empty, and the leader has not said in time whether the store is complete.\nnext: baton status",
      isCertain: false,
    };
  const [instances, gateways] = lists;
  const held = heldBack({ instances, gateways });
  if (held !== undefined) return { text: `${held.text}\nnext: ${held.next}`, isCertain: true };
  if (instances.length + gateways.length > 0) return undefined;
  const text = `The store is empty: it knows no agent and no gateway.\nnext: in a new cluster, start them. Otherwise ${storeLostAdvice}`;
  return { text, isCertain: false };
}
