/** What EC2 knows of network interfaces: their private addresses, the public ones at these, and their security groups. */
import { z } from "zod";
import { type IpAddress, parseIpAddress } from "../../src/core/flow/address.ts";
import type { PortRange, Surveyed } from "../../src/core/remap/edges/driver-contract.ts";
import { read } from "./aws-tool.ts";
import { Declined, type Surroundings } from "./driver.ts";

const associationForm = z.object({ PublicIp: z.string(), IpOwnerId: z.string(), AllocationId: z.string() }).partial();
const interfaceForm = z.object({
  NetworkInterfaceId: z.string(),
  VpcId: z.string(),
  PrivateIpAddress: z.string(),
  PrivateIpAddresses: z.array(z.object({ PrivateIpAddress: z.string(), Association: associationForm.optional() })),
  Groups: z.array(z.object({ GroupId: z.string() })).default([]),
});
export type NetworkInterface = z.output<typeof interfaceForm>;

const rulesForm = z
  .array(
    z.object({
      IpProtocol: z.string(),
      FromPort: z.int().optional(),
      ToPort: z.int().optional(),
      IpRanges: z.array(z.object({ CidrIp: z.string() })).default([]),
    }),
  )
  .default([]);
const groupForm = z.object({ GroupId: z.string(), IpPermissions: rulesForm, IpPermissionsEgress: rulesForm });
type Group = z.output<typeof groupForm>;

const lastPort = 65_535;
const replaceSetting = "BATON_AWS_REPLACE_AUTO_ASSIGNED_IP";

export async function interfacesWith(
  addresses: readonly IpAddress[],
  around: Surroundings,
): Promise<NetworkInterface[]> {
  const vpc = around.env["BATON_AWS_VPC"];
  const filters = [
    `Name=addresses.private-ip-address,Values=${addresses.join(",")}`,
    ...(vpc ? [`Name=vpc-id,Values=${vpc}`] : []),
  ];
  const args = ["describe-network-interfaces", "--filters", ...filters];
  return (await read(args, z.object({ NetworkInterfaces: z.array(interfaceForm) }), around)).NetworkInterfaces;
}

/** Lists all private addresses of the interface. */
export function surveyed(found: NetworkInterface, { env }: Surroundings, untracked?: PortRange[]): Surveyed[] {
  const consent =
    env[replaceSetting] === "true" ? { replaceable: true } : { replaceableWith: `${replaceSetting}=true` };
  return found.PrivateIpAddresses.flatMap(({ PrivateIpAddress, Association }) => {
    const [own, outer] = [PrivateIpAddress, Association?.PublicIp ?? ""].map(parseIpAddress);
    // An Elastic IP has an allocation, and belongs to an account.
    const isAutoAssigned = Association?.IpOwnerId === "amazon" && !Association.AllocationId;
    const more = { ...(outer && { public: outer }), ...(isAutoAssigned && consent), ...(untracked && { untracked }) };
    return own === undefined ? [] : { private: own, machine: found.NetworkInterfaceId, ...more };
  });
}

/** Leaves out what EC2 does not tell, and addresses that exist in several networks. */
export async function survey(addresses: readonly IpAddress[], around: Surroundings): Promise<Surveyed[] | undefined> {
  const interfaces = addresses.length === 0 ? undefined : await interfacesWith(addresses, around).catch(untold);
  if (interfaces === undefined) return undefined;
  const ids = [...new Set(interfaces.flatMap(({ Groups }) => Groups.map(({ GroupId }) => GroupId)))];
  const args = ["describe-security-groups", "--group-ids", ...ids];
  const form = z.object({ SecurityGroups: z.array(groupForm) });
  const groups = ids.length === 0 ? undefined : (await read(args, form, around).catch(untold))?.SecurityGroups;
  const entries = interfaces.flatMap((found) => {
    const own = groups?.filter(({ GroupId }) => found.Groups.some((group) => group.GroupId === GroupId));
    return surveyed(found, around, own && untrackedPorts(own));
  });
  return [...Map.groupBy(entries, (entry) => entry.private).values()].flatMap((same) => (same.length > 1 ? [] : same));
}

function untold(error: unknown): undefined {
  if (!(error instanceof Declined)) throw error;
  return undefined;
}

/** AWS does not track a connection if its port is open to everybody, and replies may go to every port of everybody. */
function untrackedPorts(groups: readonly Group[]): PortRange[] {
  const outbound = openRanges(groups.flatMap(({ IpPermissionsEgress }) => IpPermissionsEgress));
  if (!outbound.some(([from, to]) => from === 0 && to === lastPort)) return [];
  return openRanges(groups.flatMap(({ IpPermissions }) => IpPermissions));
}

/** The TCP ports that the rules open to all IPv4 addresses. */
function openRanges(rules: Group["IpPermissions"]): PortRange[] {
  return rules
    .filter(({ IpRanges }) => IpRanges.some(({ CidrIp }) => CidrIp === "0.0.0.0/0"))
    .flatMap(({ IpProtocol, FromPort = 0, ToPort = lastPort }): PortRange[] => {
      if (IpProtocol === "-1") return [[0, lastPort]];
      return IpProtocol === "tcp" || IpProtocol === "6" ? [[FromPort, ToPort]] : [];
    });
}
