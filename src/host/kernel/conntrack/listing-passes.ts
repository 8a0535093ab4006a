/**
 * Lets the kernel find the notable entries of a large table. It skips an entry ten times faster than it reports one, but its filters
 * have no "or". So the listing takes several passes.
 */
import { release } from "node:os";
import { hasIpvs } from "../ipvs.ts";
import type { ConntrackFilter } from "./conntrack-request.ts";

/** A pass takes some milliseconds, even if the table is empty. */
const entriesMin = 10_000;
/** IPS_SRC_NAT and IPS_DST_NAT */
const [sourceNat, destinationNat] = [0x10, 0x20];
/** No entry is in both. */
const ofNat: readonly ConntrackFilter[] = [
  { mayOmitOtherStatus: { status: destinationNat, mask: destinationNat } },
  { mayOmitOtherStatus: { status: sourceNat, mask: sourceNat | destinationNat } },
];
const [major = 0, minor = 0] = release().split(/\D/).map(Number);
const filtersByStatus = major > 5 || (major === 5 && minor >= 15);

/** With `beyond-sockets`, an entry may be in several passes. */
export function passesOf(filter: ConntrackFilter, countEntries: () => number): readonly ConntrackFilter[] {
  const passes = narrowPasses(filter);
  // IPVS translates without a sign in the status.
  if (passes === undefined || !filtersByStatus || countEntries() < entriesMin || hasIpvs()) return [filter];
  return passes.map((pass) => ({ ...filter, ...pass }));
}

function narrowPasses({
  localAddress,
  protocol,
  notable,
  notableMark,
}: ConntrackFilter): readonly ConntrackFilter[] | undefined {
  if (localAddress === undefined || notable === undefined) return undefined;
  if (notable === "translated") return ofNat;
  if (notableMark === undefined || protocol !== undefined) return undefined;
  const ofTcp: ConntrackFilter[] = [{ mayOmitAssured: true }, ...ofNat, { mayOmitOtherMarks: notableMark }];
  return [{ protocol: "udp" }, ...ofTcp.map((pass): ConntrackFilter => ({ ...pass, protocol: "tcp" }))];
}
