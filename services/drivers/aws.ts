/** The driver for AWS. A public address is an Elastic IP, and a private one a secondary address of a network interface. */
import { z } from "zod";
import { familyOf, type IpAddress, isPrivateAddress, parseIpAddress } from "../../src/core/flow/address.ts";
import type { DriverRequest, Location } from "../../src/core/remap/edges/driver-contract.ts";
import { occupiedText, surveyOf } from "../../src/core/remap/edges/survey.ts";
import { interfacesWith, type NetworkInterface, survey, surveyed } from "./aws-interfaces.ts";
import { change, read } from "./aws-tool.ts";
import { refusal, type ShippedProgram, type Surroundings } from "./driver.ts";

const elasticForm = z.object({
  Addresses: z.array(
    z.object({
      AllocationId: z.string(),
      PrivateIpAddress: z.string().optional(),
      InstanceId: z.string().optional(),
      NetworkInterfaceId: z.string().optional(),
    }),
  ),
});

/** Of an internet gateway. */
const internetMtu = 1_500;

export const aws: ShippedProgram = {
  async locate({ address, survey: asked = [] }, around) {
    const ipv4 = asked.filter((own) => familyOf(own) === 4);
    const [location, entries] = await Promise.all([locationOf(address, around), survey(ipv4, around)]);
    return { ...location, ...(entries && { survey: entries }) };
  },

  async move(move, around) {
    const { address, private: own } = move;
    const [elastic, [target]] = await Promise.all([
      isSecondary(address) ? undefined : elasticIp(address, around),
      interfacesOf(own, around),
    ]);
    const allocation = elastic?.AllocationId;
    if (target === undefined) throw refusal(`no network interface has the private address ${own}`);
    if (allocation !== undefined) await expectVacant(move, target, around);
    const request =
      allocation === undefined
        ? ["assign-private-ip-addresses", "--private-ip-addresses", address, "--allow-reassignment"]
        : ["associate-address", "--allocation-id", allocation, "--private-ip-address", own, "--allow-reassociation"];
    return await change([...request, "--network-interface-id", target.NetworkInterfaceId], around);
  },
};

/** EC2 would replace another public address without asking. */
async function expectVacant(
  { address, instance, private: own }: DriverRequest<"move">,
  target: NetworkInterface,
  around: Surroundings,
): Promise<void> {
  const known = surveyOf(surveyed(target, around));
  const { public: other = address, replaceable } = known.get(own) ?? {};
  if (other === address || replaceable) return;
  throw refusal(occupiedText(instance, own, known));
}

async function locationOf(address: IpAddress, around: Surroundings): Promise<Location> {
  const edge = { clientMtu: internetMtu, keepsFlows: false };
  if (!isSecondary(address)) {
    const { PrivateIpAddress, InstanceId, NetworkInterfaceId } = await elasticIp(address, around);
    const place = InstanceId || NetworkInterfaceId;
    return { ...edge, onHost: false, at: addressesIn([PrivateIpAddress ?? ""]), ...(place && { place }) };
  }
  const holders = await interfacesOf(address, around);
  if (holders.some(({ PrivateIpAddress }) => PrivateIpAddress === address))
    throw refusal(`${address} is the primary address of a network interface, and only a secondary one can move`);
  const all = holders.flatMap(({ PrivateIpAddresses }) => PrivateIpAddresses.map((each) => each.PrivateIpAddress));
  const place = holders.map(({ NetworkInterfaceId }) => NetworkInterfaceId).join(", ");
  const at = addressesIn(all).filter((each) => each !== address);
  return { ...edge, onHost: true, at, ...(place !== "" && { place }) };
}

function isSecondary(address: IpAddress): boolean {
  if (familyOf(address) === 6) throw refusal("the driver moves only IPv4 addresses");
  return isPrivateAddress(address);
}

async function elasticIp(
  address: IpAddress,
  around: Surroundings,
): Promise<z.infer<typeof elasticForm>["Addresses"][0]> {
  const args = ["describe-addresses", "--filters", `Name=public-ip,Values=${address}`];
  const [found] = (await read(args, elasticForm, around)).Addresses;
  if (found === undefined) throw refusal(`the account has no Elastic IP ${address} in this region`);
  return found;
}

/** There may be two while an address moves. */
async function interfacesOf(address: IpAddress, around: Surroundings): Promise<NetworkInterface[]> {
  const found = await interfacesWith([address], around);
  const networks = [...new Set(found.map(({ VpcId }) => VpcId))];
  if (networks.length > 1)
    throw refusal(`${address} exists in ${networks.join(" and ")}: set BATON_AWS_VPC to one of them`);
  return found;
}

function addressesIn(texts: readonly string[]): IpAddress[] {
  return texts.flatMap((text) => parseIpAddress(text) ?? []);
}
