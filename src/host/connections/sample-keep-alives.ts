/** Makes a few clients of an address send a packet. */
import { hasTrackingEntry, isTranslatedByIpvs } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import { sendKeepAlives } from "./keep-alives.ts";
import type { OpenConnections } from "./open-connections.ts";
import type { ServedAddress } from "./served-address.ts";

/** Of sockets, and of translated connections. Some of their clients may be gone. */
const sampleMax = 16;

export async function sendSampleKeepAlives(
  address: ServedAddress,
  connections: Pick<OpenConnections, "sockets" | "translated">,
  context: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const all = await connections.sockets(address);
  let taken = 0;
  const sockets = all.filter(({ state }) => state === "ESTABLISHED" && taken++ < sampleMax);
  const records = sockets.length < sampleMax ? await connections.translated(address, all) : [];
  const translated = records
    .filter((record) => record.tcpState === "ESTABLISHED" && hasTrackingEntry(record) && !isTranslatedByIpvs(record))
    .slice(0, sampleMax);
  await sendKeepAlives(address.private, { sockets, translated }, context);
}
