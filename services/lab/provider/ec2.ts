/** The calls of EC2's query API that move addresses and resize instances. */
import { aliasOf, type Cloud, type CloudAddress, type Instance, type Machine } from "./cloud.ts";
import type { Reply } from "./reply.ts";

type Call = (cloud: Cloud, query: URLSearchParams) => Reply;

const interfaceId = ({ name }: Machine): string => `eni-${name}`;
const allocationId = ({ ip }: CloudAddress): string => `eipalloc-${ip.replaceAll(".", "")}`;

const groupId = "sg-lab";

const calls: Readonly<Record<string, Call>> = {
  DescribeAddresses(cloud, query) {
    const found = cloud.addresses.filter(
      ({ ip, kind }) => kind === "elastic" && filter(query, "public-ip").includes(ip),
    );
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
      if (!filter(query, "addresses.private-ip-address").some((own) => all.includes(own))) return [];
      const privateIpAddressesSet = all.map((own, index) => {
        const association = associationAt(cloud, own);
        return { privateIpAddress: own, primary: index === 0, ...(association && { association }) };
      });
      return {
        networkInterfaceId: interfaceId(machine),
        vpcId: "vpc-lab",
        privateIpAddress: all[0],
        privateIpAddressesSet,
        groupSet: [{ groupId }],
      };
    });
    return answer({ networkInterfaceSet: items });
  },

  DescribeSecurityGroups({ knobs }) {
    const from = (cidrIp: string): object[] => [{ ipProtocol: "-1", ipRanges: [{ cidrIp }] }];
    const ipPermissions = from(knobs.groups === "open" ? "0.0.0.0/0" : "198.51.100.0/24");
    return answer({ securityGroupInfo: [{ groupId, ipPermissions, ipPermissionsEgress: from("0.0.0.0/0") }] });
  },

  DescribeInstances: withInstance(({ state, type }, instanceId) =>
    answer({
      reservationSet: [{ instancesSet: [{ instanceId, instanceType: type, instanceState: { name: state } }] }],
    }),
  ),

  StopInstances: withInstance((instance, id, cloud) => changeState(cloud, instance, id, "stopped")),

  StartInstances: withInstance((instance, id, cloud) => changeState(cloud, instance, id, "running")),

  ModifyInstanceAttribute: withInstance((instance, _id, _cloud, query) => {
    if (instance.state !== "stopped") return failure(400, "IncorrectInstanceState");
    instance.type = query.get("InstanceType.Value") ?? instance.type;
    return answer({ return: "true" });
  }),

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

function associationAt({ addresses, knobs }: Cloud, own: string): Record<string, string> | undefined {
  const elastic = addresses.find(({ kind, holder }) => kind === "elastic" && holder === own);
  if (elastic) return { publicIp: elastic.ip, ipOwnerId: "123456789012", allocationId: allocationId(elastic) };
  return knobs.ownPublic.includes(own) ? { publicIp: aliasOf(own), ipOwnerId: "amazon" } : undefined;
}

function withInstance(call: (instance: Instance, id: string, cloud: Cloud, query: URLSearchParams) => Reply): Call {
  return (cloud, query) => {
    const id = query.get("InstanceId.1") ?? query.get("InstanceId") ?? "";
    const instance = cloud.instances.get(id.replace(/^i-/, ""));
    return instance === undefined ? failure(400, "InvalidInstanceID.NotFound") : call(instance, id, cloud, query);
  };
}

function changeState(cloud: Cloud, instance: Instance, instanceId: string, name: Instance["state"]): Reply {
  const previousState = { name: instance.state };
  cloud.setState(instance, name);
  return answer({ instancesSet: [{ instanceId, previousState, currentState: { name } }] });
}

function machineOf({ machines }: Cloud, query: URLSearchParams): Machine | undefined {
  return machines.find((machine) => interfaceId(machine) === query.get("NetworkInterfaceId"));
}

function filter(query: URLSearchParams, name: string): string[] {
  const prefix = [...query].find(([, value]) => value === name)?.[0].replace(/Name$/, "Value.");
  return [...query].flatMap(([key, value]) => (prefix !== undefined && key.startsWith(prefix) ? value : []));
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
