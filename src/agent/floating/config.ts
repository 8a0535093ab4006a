/** Configuration of an agent for floating addresses. It needs no cluster. */
import { z } from "zod";
import { type FloatingAddress, floatingAddressesMax, peersMax, peersOf } from "../../dataplane/floating/layout.ts";
import { familyOf, isLinkScoped } from "../../flow/address.ts";
import { addressField, listenField, nameField } from "../../rpc/config-fields.ts";
import { logLevels } from "../../runtime/log.ts";
import { markMaskField } from "../mark-mask.ts";

const entry = z.strictObject({ address: addressField, peers: z.array(addressField).min(1).max(peersMax) });

export const floatingConfigSchema = z.strictObject({
  name: nameField,
  /** Holds the original values of the sysctls that baton has changed. */
  stateDirectory: z.string().min(1),
  /** Addresses that other software moves, each with the other hosts that may hold it. */
  floating: z
    .array(entry)
    .min(1)
    .max(floatingAddressesMax)
    .superRefine((entries, context) => {
      for (const [index, each] of entries.entries()) {
        const message = faultOf(each, entries);
        if (message !== undefined) context.addIssue({ code: "custom", message, path: [index], input: each });
      }
    }),
  /** A UDP flow ends when this host has sent nothing in it for this long. */
  udpIdleMs: z.int().min(1_000).max(3_600_000).default(120_000),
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
