/** The contract of a driver: a program that finds and moves an address at a provider. docs/setup/drivers.md describes it. */
import { z } from "zod";
import { type IpAddress, parseIpAddress } from "../../flow/address.ts";

/** The drivers that come with baton. */
export const shippedDrivers = ["aws", "hetzner"] as const;
export type ShippedDriver = (typeof shippedDrivers)[number];

const address = z.string().transform((text, context): IpAddress => {
  const parsed = parseIpAddress(text);
  if (parsed !== undefined) return parsed;
  context.addIssue({ code: "custom", message: "expected an IP address", input: text });
  return z.NEVER;
});
const text = z.string().min(1).max(1_000);

/** The driver has changed nothing, and nothing will change because of this call. */
const declined = [z.object({ refused: text }), z.object({ retryAfterMs: z.int().min(0).max(3_600_000) })] as const;

/** The most private addresses that one request asks about. */
export const surveyMax = 200;

const port = z.int().min(0).max(65_535);
const portRange = z.tuple([port, port]);

const surveyed = z.object({
  private: address,
  /** The provider's name for the machine or its device. */
  machine: text,
  /** The public address that the provider translates to it. */
  public: address.optional(),
  /** The operator allows a move to replace that public address. */
  replaceable: z.boolean().optional(),
  /** The driver's setting that would allow it, for messages. */
  replaceableWith: text.optional(),
  /** TCP ports whose connections the provider's firewall does not track. Absent: not known. */
  untracked: z.array(portRange).max(1_024).optional(),
});

const location = z.object({
  /** Addresses of the machine that gets the packets. If the edge translates: the one that it translates to. */
  at: z.array(address).max(256),
  /** The provider's name for that machine, for messages. */
  place: text.optional(),
  onHost: z.boolean(),
  clientMtu: z.int().min(1_280).max(65_535),
  /** After a move, the edge still sends packets of open connections to the previous machine. */
  keepsFlows: z.boolean(),
  /** All private addresses of the machines that the request has asked about. A driver need not know this field. */
  survey: z.array(surveyed).max(16_384).optional(),
});

/** Fields that a later version adds are ignored. */
export const driverVerbs = {
  locate: {
    request: z.object({ address, survey: z.array(address).max(surveyMax).optional() }),
    answer: z.union([...declined, location]),
  },
  move: {
    request: z.object({ address, instance: text, private: address }),
    answer: z.union([...declined, z.object({ accepted: z.literal(true) })]),
  },
} as const;

export type DriverVerb = keyof typeof driverVerbs;
export type DriverRequest<Verb extends DriverVerb> = z.output<(typeof driverVerbs)[Verb]["request"]>;
export type DriverAnswer<Verb extends DriverVerb> = z.output<(typeof driverVerbs)[Verb]["answer"]>;
export type Location = z.output<typeof location>;
export type Surveyed = z.output<typeof surveyed>;
export type PortRange = z.output<typeof portRange>;

/** `failed`: the driver gave no valid answer, so a move may or may not take effect. */
export type DriverOutcome<Verb extends DriverVerb> =
  DriverAnswer<Verb> | { readonly refused: string } | { readonly failed: string };

/** As in "it is at 10.0.0.11 (i-0abc)". */
export function placeText({ at, place }: Location): string {
  if (at.length === 0 && place === undefined) return "at no host";
  return `at ${at[0] ?? place}${at.length > 0 && place !== undefined ? ` (${place})` : ""}`;
}

export function troubleText(outcome: Exclude<DriverOutcome<DriverVerb>, Location | { accepted: true }>): string {
  if ("refused" in outcome) return outcome.refused;
  return "failed" in outcome ? outcome.failed : "the provider limits the rate of calls";
}

export function keptFlowsText(edge: string, of: IpAddress): string {
  return `edge ${edge} keeps open connections of ${of} at their host by itself, and a remap would break them: move it with the provider's tools, or use an address that the instances have themselves, with --edge lan`;
}
