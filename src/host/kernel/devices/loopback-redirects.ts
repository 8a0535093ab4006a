/** tc filters that take marked packets from the loopback device, and make them arrive at other devices. */
import { concatBytes, nestedAttribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { accept, drop, jump, load, type Step } from "../netlink/socket-filter.ts";
import { arriveAt } from "./redirect.ts";
import {
  aboutFilter,
  aboutQdisc,
  aboutSide,
  bpfField,
  bpfOptions,
  ensureQdisc,
  metadata,
  tcMessage,
} from "./traffic-control.ts";

export interface Redirect {
  readonly mark: number;
  readonly mask: number;
  readonly deviceIndex: number;
}

const loopbackIndex = 1;
/** Distinguishes baton's filters from those of other programs. */
const priority = 0xba70;
/** BPF_ALU | BPF_AND | BPF_K */
const and = 0x54;
const operation = "redirect packets with the kernel modules sch_ingress, cls_bpf and act_mirred";

const filterAt = (slot: number): Uint8Array => aboutFilter(loopbackIndex, "egress", "bpf", slot + 1, priority);

export function countRedirects(socket: NetlinkSocket): number {
  let count = 0;
  while (socket.tryRequest(tcMessage.getFilter, 0, filterAt(count), operation).ok) count++;
  return count;
}

/** Replaces baton's filters. The queueing discipline is removed with its last filter. @throws KernelError */
export function setRedirects(socket: NetlinkSocket, redirects: readonly Redirect[]): void {
  const before = countRedirects(socket);
  if (before + redirects.length === 0) return;
  ensureQdisc(socket, loopbackIndex, operation);
  try {
    for (const [slot, redirect] of redirects.entries()) {
      const filter = concatBytes([filterAt(slot), optionsOf(redirect)]);
      socket.request(tcMessage.createFilter, messageFlags.create | messageFlags.replace, filter, operation);
    }
    for (let slot = before - 1; slot >= redirects.length; slot--)
      socket.request(tcMessage.removeFilter, 0, filterAt(slot), operation);
  } finally {
    const isUnused = (["ingress", "egress"] as const).every(
      (side) => socket.dump(tcMessage.getFilter, aboutSide(loopbackIndex, side), operation).length === 0,
    );
    if (isUnused) socket.tryRequest(tcMessage.removeQdisc, 0, aboutQdisc(loopbackIndex), operation);
  }
}

function optionsOf({ mark, mask, deviceIndex }: Redirect): Uint8Array {
  const program: readonly Step<"other">[] = [
    { code: load.wordAt, value: metadata.mark },
    { code: and, value: mask },
    { code: jump.equal, value: mark, yes: "next", no: "other" },
    accept,
    { ...drop, label: "other" },
  ];
  const actions = nestedAttribute(bpfField.actions, arriveAt(deviceIndex));
  return bpfOptions(program, actions);
}
