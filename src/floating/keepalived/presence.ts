/** Tells whether keepalived runs on this host, and whether it should. */
import type { IpAddress } from "../../core/flow/address.ts";
import { vrrpProtocol } from "../../host/dataplane/floating/vrrp-rules.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { findKeepalived, readKeepalived } from "./host-source.ts";

export const authenticationHeader = 51;

/** The IP protocols for which this network namespace has raw sockets. The kernel lists them in place of the port. */
export function rawProtocols(): number[] {
  const text = ["raw", "raw6"].map((name) => readDurableFile(`/proc/self/net/${name}`) ?? "").join("");
  return Array.from(text.matchAll(/^ *\d+: \w+:(\w+)/gm), ([, protocol = ""]) => Number.parseInt(protocol, 16));
}

/** False also for a keepalived that runs without an instance. */
export function runsVrrp(): boolean {
  return rawProtocols().some((protocol) => protocol === vrrpProtocol || protocol === authenticationHeader);
}

export function isConfiguredFor(addresses: readonly IpAddress[]): boolean {
  return readKeepalived(findKeepalived()).addresses.some(({ address }) => addresses.includes(address));
}
