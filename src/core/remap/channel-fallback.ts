/**
 * `--channel auto` after a failed proof. Devices and modules don't show what the network between two hosts passes: a switch
 * may check source addresses, filter a protocol, or have a smaller MTU. So the remap tries the next kind that fits. It does the
 * same if an agent can't create a tunnel, because another program has its port.
 */

import type { BatonError } from "../api/error.ts";
import { activeOwners, remapsInForce } from "./address-remaps.ts";
import { chooseChannel, kindsAfter } from "./channel.ts";
import { faultOf, provenSize } from "./checklist.ts";
import { edgeOf } from "./edges/edges.ts";
import { entryOf } from "./entry.ts";
import type { OwnerLink, RemapState } from "./record.ts";
import type { View } from "./waits.ts";

/**
 * The remap's owners with other channels in place of the unproven ones. Undefined if one of them has no replacement, or if
 * the failure has another cause.
 */
export function withNextChannels(state: RemapState, view: View, failure: BatonError): readonly OwnerLink[] | undefined {
  const { policy, owners } = state.record;
  const isRefused = failure.code === "CHANNEL_UNAVAILABLE";
  const isUnproven = failure.code === "CHANNEL_UNPROVEN" || failure.code === "MTU_TOO_SMALL";
  if (!isRefused && !(isUnproven && faultOf(state, view) === undefined)) return undefined;
  const unproven = activeOwners(view.remaps, state).filter(
    (owner) => provenSize(state, view, owner) < owner.packetSize && !(isRefused && owner.kind === "direct"),
  );
  if (policy.channel !== "auto" || unproven.length === 0) return undefined;
  const next = owners.flatMap((owner) => {
    if (!unproven.includes(owner)) return owner;
    const reason = isRefused
      ? `a channel of kind ${owner.kind} failed at ${failure.message}`
      : `test packets of ${owner.packetSize} bytes did not pass a channel of kind ${owner.kind}`;
    const channel = nextChannel(state, view, owner);
    return channel === undefined ? [] : { ...channel, reason };
  });
  return next.length === owners.length ? next : undefined;
}

function nextChannel({ record }: RemapState, { remaps, world }: View, failed: OwnerLink): OwnerLink | undefined {
  const inUse = remapsInForce(remaps).flatMap((state) => activeOwners(remaps, state));
  const entry = entryOf(record);
  const owner = world.agents.get(failed.owner);
  const follower = world.agents.get(entry.instance);
  if (inUse.some(({ link }) => link === failed.link) || !owner?.hello || !follower?.hello) return undefined;
  const ends = [
    { hello: owner.hello, private: failed.ownerPrivate },
    { hello: follower.hello, private: entry.private },
  ] as const;
  const clientMtu = edgeOf(record).clientMtu(world, owner.applied?.fabric ?? []);
  for (const kind of kindsAfter(failed.kind)) {
    // A kernel supports only one ipip tunnel between two addresses.
    if (kind === "ipip" && inUse.some((link) => link.kind === kind)) continue;
    const choice = chooseChannel(kind, ...ends, { clientMtu });
    if (choice.ok) return { ...failed, ...choice.channel };
  }
  return undefined;
}
