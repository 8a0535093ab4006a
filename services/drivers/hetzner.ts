/** The driver for floating IPs of Hetzner Cloud. */
import { z } from "zod";
import { familyOf, type IpAddress, parseIpAddress } from "../../src/core/flow/address.ts";
import { refusal, type ShippedProgram } from "./driver.ts";
import { HetznerApi } from "./hetzner-api.ts";

const listOf = <T>(item: z.ZodType<T>) =>
  z
    .array(item)
    .nullish()
    .transform((items) => items ?? []);

const floatingForm = z.object({ id: z.number(), ip: z.string(), server: z.number().nullish() });
const serverForm = z
  .object({
    id: z.number(),
    name: z.string(),
    public_net: z.object({ ipv4: z.object({ ip: z.string() }).nullish() }),
    private_net: listOf(z.object({ ip: z.string(), alias_ips: listOf(z.string()) })),
  })
  .transform(({ id, name, public_net: outer, private_net: inner }) => {
    const texts = [...inner.flatMap(({ ip, alias_ips: aliases }) => [ip, ...aliases]), outer.ipv4?.ip ?? ""];
    return { id, name, addresses: texts.flatMap((text) => parseIpAddress(text) ?? []) };
  });

export const hetzner: ShippedProgram = {
  async locate({ address }, around) {
    using api = new HetznerApi(around);
    const edge = { onHost: true, clientMtu: 1_500, keepsFlows: false };
    const { server: id } = await floatingIp(api, address);
    if (typeof id !== "number") return { at: [], ...edge };
    const { server } = await api.read(`servers/${id}`, z.object({ server: serverForm }));
    return { at: server.addresses, place: server.name, ...edge };
  },

  async move({ address, instance, private: own }, around) {
    using api = new HetznerApi(around);
    const { id } = await floatingIp(api, address);
    const found: z.output<typeof serverForm>[] = [];
    for await (const server of api.list("servers", serverForm)) if (server.addresses.includes(own)) found.push(server);
    // Several private networks of a project may have the same addresses.
    const target = found.length === 1 ? found[0] : found.find(({ name }) => name === instance);
    if (target === undefined)
      throw refusal(
        `${found.length} servers of the project have the address ${own}, and none of them is called ${instance}`,
      );
    await api.act(`floating_ips/${id}/actions/assign`, { server: target.id });
    return { accepted: true };
  },
};

async function floatingIp(api: HetznerApi, address: IpAddress): Promise<z.output<typeof floatingForm>> {
  if (familyOf(address) === 6) throw refusal("the driver moves only IPv4 addresses");
  for await (const each of api.list("floating_ips", floatingForm)) if (each.ip === address) return each;
  throw refusal(`the project has no floating IP ${address}`);
}
