/** The calls of Hetzner Cloud's API that move a floating IP. */
import type { Cloud } from "./cloud.ts";
import { json, type Reply } from "./reply.ts";

/** The provider moves the address after the action has ended. */
const action = { id: 1, command: "assign_floating_ip", status: "success", progress: 100, resources: [], error: null };

export function answerHcloud(cloud: Cloud, path: string, body: string): Reply {
  const [collection, id, , verb] = path.split("/").slice(2);
  const lists: Readonly<Record<string, readonly { readonly id: number }[]>> = {
    floating_ips: floatingIps(cloud),
    servers: servers(cloud),
    actions: [action],
  };
  const list = lists[collection ?? ""];
  if (list !== undefined && id === undefined) return json(200, { [collection ?? ""]: list });
  const item = list?.find((each) => String(each.id) === id);
  if (item === undefined) return failure(404, "not_found");
  if (verb !== "assign") return json(200, { [collection?.slice(0, -1) ?? ""]: item });
  const address = cloud.addresses[item.id - 1];
  const own = cloud.machines[(JSON.parse(body) as { server: number }).server - 1]?.addresses[0];
  if (address === undefined || own === undefined) return failure(400, "invalid_input");
  const replies = {
    accept: json(201, { action }),
    refuse: failure(403, "forbidden"),
    throttle: failure(423, "locked"),
    hang: "hang",
  } as const;
  return replies[cloud.request(address, own)];
}

function floatingIps(cloud: Cloud): { id: number }[] {
  return cloud.addresses.flatMap(({ ip, kind, holder }, index) => {
    const server = cloud.machines.findIndex(({ addresses }) => addresses.includes(holder ?? "")) + 1 || null;
    return kind === "floating" ? { id: index + 1, name: ip, ip, type: "ipv4", server, home_location: {} } : [];
  });
}

function servers({ machines }: Cloud): { id: number }[] {
  return machines.map(({ name, addresses: [ip, ...aliases] }, index) => ({
    id: index + 1,
    name,
    public_net: { ipv4: { ip: `192.0.2.${index + 11}` } },
    private_net: [{ network: 1, ip, alias_ips: aliases }],
  }));
}

function failure(status: number, code: string): Reply {
  return json(status, { error: { code, message: "the lab says so" } });
}
