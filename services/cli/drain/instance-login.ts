/** Finds out whether the drain of a cluster's instance would wait for the operator's own login. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import { findOwnLogins } from "../../../src/host/connections/own-logins.ts";
import { prepareForOwnLogin } from "../own-login.ts";
import type { Instance } from "./instance.ts";

export async function warnOfOwnLogin(
  { shell, options, coordinators, name }: Instance,
  plan: EvacuationPlan,
): Promise<void> {
  const logins = findOwnLogins();
  if (logins.length === 0) return;
  const moving = [...plan.moves, ...plan.underWay].map(({ address }) => address);
  const translated = (await coordinators.listAddresses({ instance: name })).filter(({ edge }) => edge?.onHost !== true);
  // Behind a gateway or a provider, a login arrives at a private address. The trackers know whether it counts as a client's.
  for (const { local, remote } of logins) {
    const address = translated.find((view) => view.private === local)?.address;
    if (address !== undefined && (await isClient(coordinators, address, remote))) moving.push(local);
  }
  const fate = options.onDeadline === "cut" || options.closeIdle !== undefined ? "cut" : "awaited";
  prepareForOwnLogin(shell, ({ local }) => (moving.includes(local) ? fate : undefined));
}

/** A drain needs no answer of the trackers. */
async function isClient(coordinators: BatonClient, address: string, peer: string): Promise<boolean> {
  try {
    for await (const flows of coordinators.listFlows({ address, peer, limit: 1 })) if (flows.length > 0) return true;
    return false;
  } catch {
    return false;
  }
}
