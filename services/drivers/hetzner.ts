/** The driver for floating IPs of Hetzner Cloud. */
import { z } from "zod";
import { familyOf, type IpAddress, parseIpAddress } from "../../src/core/flow/address.ts";
import { change, read, refusal, type ShippedProgram, type Surroundings, type Tool } from "./provider-tool.ts";

const tool: Tool = {
  program: "hcloud",
  judge(stderr) {
    if (/\((rate_limit_exceeded|locked|conflict)[,)]/.test(stderr)) return "later";
    return /\((unauthorized|forbidden|token_readonly|invalid_input|protected)[,)]/.test(stderr) ? "refused" : undefined;
  },
};

/** The tool prints null for an empty list. */
const listOf = <T>(item: z.ZodType<T>) =>
  z
    .array(item)
    .nullish()
    .transform((items) => items ?? []);

const floatingForm = listOf(z.object({ id: z.number(), ip: z.string(), server: z.number().nullish() }));
const serverForm = listOf(
  z.object({
    id: z.number(),
    name: z.string(),
    public_net: z.object({ ipv4: z.object({ ip: z.string() }).nullish() }),
    private_net: listOf(z.object({ ip: z.string(), alias_ips: listOf(z.string()) })),
  }),
);

interface Server {
  readonly id: number;
  readonly name: string;
  readonly addresses: readonly IpAddress[];
}

export const hetzner: ShippedProgram = {
  async locate({ address }, around) {
    const { server: id } = await floatingIp(address, around);
    const server = typeof id === "number" ? (await servers(around)).find((each) => each.id === id) : undefined;
    const place = server === undefined ? { at: [] } : { at: [...server.addresses], place: server.name };
    return { ...place, onHost: true, clientMtu: 1_500, keepsFlows: false };
  },

  async move({ address, instance, private: own }, around) {
    const { id } = await floatingIp(address, around);
    const found = (await servers(around)).filter(({ addresses }) => addresses.includes(own));
    // Several private networks of a project may have the same addresses.
    const target = found.length === 1 ? found[0] : found.find(({ name }) => name === instance);
    if (target === undefined)
      throw refusal(
        `${found.length} servers of the project have the address ${own}, and none of them is called ${instance}`,
      );
    return await change(tool, ["floating-ip", "assign", String(id), String(target.id)], around);
  },
};

async function floatingIp(address: IpAddress, around: Surroundings): Promise<z.infer<typeof floatingForm>[0]> {
  if (familyOf(address) === 6) throw refusal("the driver moves only IPv4 addresses");
  const all = await read(tool, ["floating-ip", "list", "--output", "json"], floatingForm, around);
  const found = all.find(({ ip }) => ip === address);
  if (found === undefined) throw refusal(`the project has no floating IP ${address}`);
  return found;
}

async function servers(around: Surroundings): Promise<readonly Server[]> {
  const all = await read(tool, ["server", "list", "--output", "json"], serverForm, around);
  return all.map(({ id, name, public_net: outer, private_net: inner }) => {
    const texts = [...inner.flatMap(({ ip, alias_ips: aliases }) => [ip, ...aliases]), outer.ipv4?.ip ?? ""];
    return { id, name, addresses: texts.flatMap((text) => parseIpAddress(text) ?? []) };
  });
}
