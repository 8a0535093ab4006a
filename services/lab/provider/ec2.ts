/** The four calls of EC2's query API that move addresses. */
import type { Cloud, CloudAddress, Machine } from "./cloud.ts";
import type { Reply } from "./reply.ts";

type Call = (cloud: Cloud, query: URLSearchParams) => Reply;

const interfaceId = ({ name }: Machine): string => `eni-${name}`;
const allocationId = ({ ip }: CloudAddress): string => `eipalloc-${ip.replaceAll(".", "")}`;

const calls: Readonly<Record<string, Call>> = {
  DescribeAddresses(cloud, query) {
    const found = cloud.addresses.filter(({ ip, kind }) => kind === "elastic" && ip === filter(query, "public-ip"));
    const items = found.map((address) => {
      const machine = cloud.machineWith(address.holder);
      const held = machine && {
        instanceId: `i-${machine.name}`,
        networkInterfaceId: interfaceId(machine),
        privateIpAddress: address.holder,
      };
      return { publicIp: address.ip, allocationId: allocationId(address), ...held };
    });
    return answer({ addressesSet: items });
  },

  DescribeNetworkInterfaces(cloud, query) {
    const items = cloud.machines.flatMap((machine) => {
      const secondary = cloud.addresses.filter(
        ({ kind, holder }) => kind === "secondary" && cloud.machineWith(holder) === machine,
      );
      const all = [...machine.addresses, ...secondary.map(({ ip }) => ip)];
      if (!all.includes(filter(query, "addresses.private-ip-address") ?? "")) return [];
      const privateIpAddressesSet = all.map((privateIpAddress) => ({ privateIpAddress }));
      return {
        networkInterfaceId: interfaceId(machine),
        vpcId: "vpc-lab",
        privateIpAddress: all[0],
        privateIpAddressesSet,
      };
    });
    return answer({ networkInterfaceSet: items });
  },

  AssociateAddress(cloud, query) {
    const address = cloud.addresses.find((each) => allocationId(each) === query.get("AllocationId"));
    const own = machineOf(cloud, query)?.addresses.find((each) => each === query.get("PrivateIpAddress"));
    return move(cloud, address, own, query.get("AllowReassociation"));
  },

  AssignPrivateIpAddresses(cloud, query) {
    const address = cloud.addresses.find(
      ({ ip, kind }) => kind === "secondary" && ip === query.get("PrivateIpAddress.1"),
    );
    return move(cloud, address, machineOf(cloud, query)?.addresses[0], query.get("AllowReassignment"));
  },
};

export function answerEc2(cloud: Cloud, body: string): Reply {
  const query = new URLSearchParams(body);
  return calls[query.get("Action") ?? ""]?.(cloud, query) ?? failure(400, "InvalidAction");
}

function move(cloud: Cloud, address: CloudAddress | undefined, own: string | undefined, mayTake: string | null): Reply {
  if (address === undefined || own === undefined) return failure(400, "InvalidParameterValue");
  if (address.holder !== undefined && mayTake !== "true") return failure(400, "Resource.AlreadyAssociated");
  const replies = {
    accept: answer({ return: "true" }),
    // EC2 appends a long encoded text to a denial.
    refuse: failure(403, "UnauthorizedOperation", "x".repeat(2_000)),
    throttle: failure(503, "RequestLimitExceeded"),
    hang: "hang",
  } as const;
  return replies[cloud.request(address, own)];
}

function machineOf({ machines }: Cloud, query: URLSearchParams): Machine | undefined {
  return machines.find((machine) => interfaceId(machine) === query.get("NetworkInterfaceId"));
}

function filter(query: URLSearchParams, name: string): string | null {
  const key = [...query].find(([, value]) => value === name)?.[0] ?? "";
  return query.get(key.replace(/Name$/, "Value.1"));
}

function answer(content: object): Reply {
  return { status: 200, type: "text/xml", body: xml({ Response: content }) };
}

function failure(status: number, Code: string, details = ""): Reply {
  return {
    status,
    type: "text/xml",
    body: xml({ Response: { Errors: { Error: { Code, Message: `The lab says so. ${details}` } } } }),
  };
}

function xml(value: unknown): string {
  if (Array.isArray(value)) return value.map((item) => xml({ item })).join("");
  if (typeof value !== "object" || value === null) return String(value);
  return Object.entries(value)
    .map(([name, inner]) => `<${name}>${xml(inner)}</${name}>`)
    .join("");
}
