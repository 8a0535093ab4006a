/** Configuration of an agent for floating addresses. It needs no cluster. */
import { z } from "zod";
import { checkForms, checksMax, parseCheck } from "../core/api/check.ts";
import { familyOf, isLinkScoped } from "../core/flow/address.ts";
import { portsPerAddressMax } from "../core/flow/port.ts";
import {
  allPeersMax,
  type FloatingAddress,
  floatingAddressesMax,
  peersMax,
  peersOf,
} from "../host/dataplane/floating/layout.ts";
import { tunnelKinds } from "../host/dataplane/floating/tunnel.ts";
import { markMaskField } from "../host/dataplane/nft/mark-mask.ts";
import { addressField, listenField, nameField, portRangeField } from "../runtime/config-fields.ts";
import { logLevels } from "../runtime/log.ts";
import { channelSettingKeys, settingsOf } from "./peer-paths.ts";

const checkField = z
  .string()
  .refine((text) => parseCheck(text) !== undefined, { error: checkForms })
  .overwrite((text) => parseCheck(text) ?? text);

const entry = z.strictObject({
  address: addressField,
  peers: z.array(addressField).min(1).max(peersMax),
  channel: z.enum(["auto", "direct", ...tunnelKinds]).optional(),
  return: z.enum(["channel", "direct"]).optional(),
  local: addressField.optional(),
  keyFile: z.string().min(1).optional(),
  ports: z.array(portRangeField).min(1).max(portsPerAddressMax).optional(),
  except: z.array(portRangeField).max(portsPerAddressMax).optional(),
  affinity: z.enum(["client"]).optional(),
  keep: z.enum(["all", "planned"]).optional(),
  checks: z.array(checkField).max(checksMax).optional(),
});

/** Program and arguments, run without a shell. */
export const commandField = z.array(z.string().min(1).max(4_096)).min(1).max(64);

export const floatingFields = {
  /** Addresses that other software moves, each with the other hosts that may hold it. */
  floating: z
    .array(entry)
    .min(1)
    .max(floatingAddressesMax)
    .superRefine((entries, context) => {
      for (const [index, each] of entries.entries()) {
        const message = faultOf(each, entries) ?? channelFaultOf(each, entries);
        if (message !== undefined) context.addIssue({ code: "custom", message, path: [index], input: each });
      }
    })
    .refine((entries) => peersOf(entries).length <= allPeersMax, { error: `at most ${allPeersMax} different peers` }),
  /** Shell commands with which this host gives up its addresses and may hold them again. Absent: keepalived moves them. */
  mover: z.strictObject({ drain: z.string().trim().min(1), resume: z.string().trim().min(1) }).optional(),
  /** Commands that drains, remaps and addresses may name as checks. Exit code 0 passes. */
  checks: z
    .array(
      z.strictObject({
        name: nameField,
        /** BATON_ADDRESS and BATON_PRIVATE_ADDRESS are set in its environment. */
        command: commandField,
        timeoutMs: z.int().min(100).max(60_000).default(2_000),
      }),
    )
    .max(64)
    .refine((checks) => new Set(checks.map(({ name }) => name)).size === checks.length, { error: "each name once" })
    .optional(),
  /** Makes this host's servers let their clients go during a drain. BATON_INSTANCE is set in the command's environment. */
  drainHook: z
    .strictObject({
      command: commandField,
      timeoutMs: z.int().min(100).max(3_600_000).default(60_000),
      /** The command waits until the host's UDP flows have ended, because a reload breaks QUIC connections. */
      afterUdpFlows: z.boolean().optional(),
    })
    .optional(),
  /** Packets with which baton may announce addresses on each device. An IPv4 address takes two. Absent: no limit. */
  announcementsPerSecond: z.int().min(2).max(1_000).optional(),
  /** A UDP flow ends when this host has sent nothing in it for this long. */
  udpIdleMs: z.int().min(1_000).max(3_600_000).default(120_000),
  /** A peer that was alive after a move counts as dead when it has been silent for this long. */
  peerTimeoutMs: z.int().min(2_000).max(600_000).default(15_000),
  /** After a move, a server hangs if it reads nothing for this long. */
  hungMs: z.int().min(1_900).max(3_600_000).optional(),
  /** False: a drain or a resume opens no test connection to this host's servers. */
  tryPorts: z.boolean().optional(),
};

export const floatingConfigSchema = z.strictObject({
  name: nameField,
  /** Holds the original values of the sysctls that baton has changed. */
  stateDirectory: z.string().min(1),
  ...floatingFields,
  admin: z.strictObject({ listen: listenField }).optional(),
  markMask: markMaskField,
  log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
});

export type FloatingConfig = z.infer<typeof floatingConfigSchema>;

/** What was expected instead of this entry; undefined if it is valid. */
function faultOf({ address, peers }: FloatingAddress, all: readonly FloatingAddress[]): string | undefined {
  if (all.filter((other) => other.address === address).length > 1) return "each address only once";
  if (peers.some((peer) => familyOf(peer) !== familyOf(address))) return `peers with IPv${familyOf(address)} addresses`;
  if ([address, ...peers].some(isLinkScoped)) return "addresses that are neither link-local nor multicast";
  if (peersOf(all).includes(address)) return "a peer's own address as peer, not a floating one";
  return undefined;
}

function channelFaultOf(own: FloatingAddress, all: readonly FloatingAddress[]): string | undefined {
  if (own.local !== undefined && familyOf(own.local) !== familyOf(own.address))
    return `an IPv${familyOf(own.address)} address as local`;
  if (all.some(({ address }) => address === own.local)) return "this host's own address as local, not a floating one";
  for (const peer of own.peers) {
    const common = settingsOf(peer, all);
    const differing = channelSettingKeys.find((key) => (own[key] ?? common[key]) !== common[key]);
    if (differing !== undefined) return `the same ${differing} for all addresses of the peer ${peer}`;
    if (common.channel === "wireguard" && common.keyFile === undefined) return "a keyFile for the channel wireguard";
  }
  return undefined;
}
