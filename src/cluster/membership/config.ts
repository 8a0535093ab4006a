/**
 * The section `gossip` in the configuration of trackers, coordinators, and agents that may host a tracker.
 *
 * Without this section, the service forms a cluster of its own: it listens on loopback at any free port and has no
 * seeds.
 */
import { isIP } from "node:net";
import { z } from "zod";
import { listenField } from "../../runtime/config-fields.ts";
import { endpointForms, parseEndpoint } from "../../runtime/endpoint.ts";
import { parseMemberAddress } from "../gossip/address.ts";
import { encryptionModes, labelBytesMax } from "../gossip/io/envelope.ts";
import { isKey, keyBytes, keysMax } from "../gossip/io/keyring.ts";
import { loadSources } from "./load.ts";

/** Joining needs only one reachable seed. */
export const seedsMax = 64;
/** Labels must fit into 512 bytes, together with roles, addresses and measured values. */
const placementLabelsMax = 8;
/** Labels that the host measures itself; see characteristics.ts. */
const measuredLabels = ["cpus", "memoryMiB"] as const;

const seedField = z.string().refine((text) => parseEndpoint(text)?.kind === "tcp" && !text.endsWith(":0"), {
  error: `host:port, not ${endpointForms.split(" or ")[1]?.split(" with")[0]}`,
});

const advertiseField = z.string().refine((text) => parseMemberAddress(text) !== undefined, {
  error: "an IP address with a port: 10.0.0.1:7420 or [fd00::1]:7420",
});

const encryptionField = z
  .strictObject({
    /**
     * `off`: no encryption. `accept`: reads both plain and encrypted messages, sends plain ones. `send`: reads both,
     * sends encrypted ones. `require`: only encrypted messages. To move a cluster from one mode to the next, restart
     * its members one after another.
     */
    mode: z.enum(encryptionModes).default("off"),
    /** The first key encrypts, all decrypt. To replace a key: add the new one, move it to the front, remove the old. */
    keys: z
      .array(z.string().refine(isKey, { error: `base64 of ${keyBytes} bytes: make one with  openssl rand -base64 32` }))
      .max(keysMax)
      .default([]),
  })
  .refine(({ mode, keys }) => mode === "off" || keys.length > 0, {
    error: "at least one key because the mode is not off: make one with  openssl rand -base64 32",
    path: ["keys"],
  });

export const gossipSection = z
  .strictObject({
    /** Address for UDP and TCP. With port 0, the service listens at any free port. */
    listen: listenField
      .refine(({ host }) => isIP(host) !== 0, { error: "an IP address of this host, and a port" })
      .prefault("127.0.0.1:0"),
    /** Address that other members connect to, if it is not `listen`, for example because of address translation. */
    advertise: advertiseField.optional(),
    /**
     * Members through which this one joins; one reachable seed is enough. Names are resolved repeatedly. The member
     * ignores its own address.
     */
    seeds: z.array(seedField).max(seedsMax).default([]),
    /** Keeps clusters apart that share a network by mistake. The label is not a secret. */
    label: z
      .string()
      .refine((text) => /^[\x21-\x7e]*$/.test(text), { error: "printable ASCII without spaces" })
      .max(labelBytesMax)
      .default("baton"),
    encryption: encryptionField.prefault({}),
    /** Sources of the load, which is the highest of them; see load.ts. Omit `host` if members share processors. */
    load: z
      .array(z.enum(loadSources))
      .min(1)
      .max(loadSources.length)
      .default([...loadSources]),
    /** Labels for placement, such as `zone`. All members receive them. */
    labels: z
      .record(
        z.string().refine((name) => /^[a-z][a-zA-Z0-9-]{0,31}$/.test(name), {
          error: "1 to 32 of a-z, A-Z, 0-9 and -, starting with a-z",
        }),
        z.string().refine((text) => /^[\x20-\x7e]{1,32}$/.test(text), { error: "1 to 32 printable ASCII characters" }),
      )
      .refine((labels) => Object.keys(labels).length <= placementLabelsMax, {
        error: `at most ${placementLabelsMax} labels`,
      })
      .refine((labels) => measuredLabels.every((name) => !(name in labels)), {
        error: `labels other than ${measuredLabels.join(" and ")}, which the host measures itself`,
      })
      .default({}),
  })
  .refine(({ listen, advertise }) => advertise !== undefined || !isWildcard(listen.host), {
    error: "an address that other members can connect to, because listen is a wildcard address",
    path: ["advertise"],
  });

export const gossipField = gossipSection.prefault({});

export type GossipSection = z.infer<typeof gossipSection>;

function isWildcard(host: string): boolean {
  return host === "0.0.0.0" || /^[0:]+$/.test(host);
}
