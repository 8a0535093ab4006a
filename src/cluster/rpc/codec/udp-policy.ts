/** Converts the policy for UDP flows, which remaps and links have in common. */

import { type UdpPolicy, udpPortsMax } from "../../../core/api/udp-policy.ts";
import type { UdpPolicy as UdpPolicyMessage } from "../../gen/baton/v1/remap.ts";
import { readCount, readInteger, readList, writeDuration } from "./fields.ts";

const portMax = 65_535;
const idleMsMax = 86_400_000;

export function udpPolicyToProto(policy: UdpPolicy): UdpPolicyMessage {
  return {
    idleMs: writeDuration("policy.udp.idleMs", policy.idleMs),
    move: policy.flows === "move",
    exceptPorts: [...policy.exceptPorts],
  };
}

/** Throws a FieldFault. */
export function readUdpPolicy(field: string, message: UdpPolicyMessage): UdpPolicy {
  return {
    idleMs: readInteger(`${field}.idle_ms`, readCount(`${field}.idle_ms`, message.idleMs), 0, idleMsMax),
    flows: message.move ? "move" : "follow",
    exceptPorts: readList(`${field}.except_ports`, message.exceptPorts, udpPortsMax, (port, at) =>
      readInteger(at, port, 1, portMax),
    ),
  };
}
