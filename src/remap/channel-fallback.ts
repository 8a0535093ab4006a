/**
 * `--channel auto` after a failed proof. Devices and modules don't show what the network between two hosts passes: a switch
 * may check source addresses, filter a protocol, or have a smaller MTU. So the remap tries the next kind that fits.
 */
import { activeOwners, remapsInForce } from "./address-remaps.ts";
import { chooseChannel, kindsAfter } from "./channel.ts";
import { provenSize } from "./checklist.ts";
import { edgeOf } from "./edges/edges.ts";
import { entryOf } from "./entry.ts";
import type { OwnerLink, RemapState } from "./record.ts";
import type { View } from "./waits.ts";

/** The remap's owners with other channels in place of the unproven ones; undefined if one of them has no replacement. */
export function withNextChannels(state: RemapState, view: View): readonly OwnerLink[] | undefined {
  const { policy, owners } = state.record;
  const unproven = activeOwners(view.remaps, state).filter(
    (owner) => provenSize(state, view, owner) < owner.packetSize,
  );
  if (policy.channel !== "auto" || unproven.length === 0) return undefined;
  const next = owners.flatMap((owner) => (unproven.includes(owner) ? (nextChannel(state, view, owner) ?? []) : owner));
  return next.length === owners.length ? next : undefined;
}

function nextChannel({ record }: RemapState, { remaps, world }: View, failed: OwnerLink): OwnerLink | undefined {
  const inUse = remapsInForce(remaps).flatMap((state) => activeOwners(remaps, state));
  const entry = entryOf(record);
  const [owner, follower] = [world.agents.get(failed.owner), world.agents.get(entry.instance)];
  if (inUse.some(({ link }) => link === failed.link) || !owner?.hello || !follower?.hello) return undefined;
  const ends = [
    { hello: owner.hello, private: failed.ownerPrivate },
    { hello: follower.hello, private: entry.private },
  ] as const;
  const clientMtu = edgeOf(record).clientMtu(world, owner.applied?.fabric ?? []);
  for (const kind of kindsAfter(failed.kind)) {
    // A kernel supports only one ipip tunnel between two addresses.
    if (kind === "ipip" && inUse.some((link) => link.kind === kind)) continue;
    const choice = chooseChannel(kind, ...ends, clientMtu);
    const reason = `test packets of ${failed.packetSize} bytes did not pass a channel of kind ${failed.kind}`;
    if (choice.ok) return { ...failed, ...choice.channel, reason };
  }
  return undefined;
}
