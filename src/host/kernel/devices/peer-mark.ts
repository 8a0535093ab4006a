/** The tc filter with which a device takes only IP packets that have {@link peerMark}. It is removed with the device. */
import { peerMark } from "../../dataplane/nft/tunnel-filter.ts";
import { concatBytes, u32Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { jump, load, returns, type Step } from "../netlink/socket-filter.ts";
import type { Device } from "./device.ts";
import { aboutFilter, bpfField, bpfOptions, ensureQdisc, metadata, tcMessage } from "./traffic-control.ts";

/** TCA_BPF_FLAG_ACT_DIRECT: the program returns the verdict. */
const directAction = 1;
const handle = 0xba70;
/** TC_ACT_UNSPEC and TC_ACT_SHOT */
const verdict = { pass: 0xffff_ffff, drop: 2 } as const;
const etherType = { 4: 0x0800, 6: 0x86dd } as const;

const program: readonly Step<"pass" | "drop">[] = [
  { code: load.wordAt, value: metadata.mark },
  { code: jump.equal, value: peerMark, yes: "next", no: "drop" },
  { code: load.wordAt, value: metadata.protocol },
  { code: jump.equal, value: etherType[4], yes: "pass", no: "next" },
  { code: jump.equal, value: etherType[6], yes: "pass", no: "drop" },
  { code: returns, value: verdict.pass, label: "pass" },
  { code: returns, value: verdict.drop, label: "drop" },
];

/** Adds the filter unless the device has it. @throws KernelError */
export function requirePeerMark(socket: NetlinkSocket, { index, name }: Device): void {
  const operation = `filter the packets of ${name} with the kernel modules sch_ingress and cls_bpf`;
  const filter = aboutFilter(index, "ingress", "bpf", handle);
  if (socket.tryRequest(tcMessage.getFilter, 0, filter, operation).ok) return;
  ensureQdisc(socket, index, operation);
  const options = bpfOptions(program, u32Attribute(bpfField.flags, directAction));
  socket.request(tcMessage.createFilter, messageFlags.create, concatBytes([filter, options]), operation);
}
