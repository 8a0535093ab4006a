/** A lab whose two instances translate published ports to backends of every kind, in both families. */
import { DualLab, families } from "../dual-lab.ts";
import { Namespace } from "../kernel/namespace.ts";
import { addressesOf } from "../lab-fixture.ts";
import { type Ends, startEnds } from "./conversations.ts";

export type Instance = "vm-a" | "vm-b";
type Addresses = Readonly<Record<(typeof families)[number], string>>;

/** The tracker's host is the third machine. */
const numberOf = { "vm-a": 11, "vm-b": 12, tracker1: 31 } as const;
type Machine = keyof typeof numberOf;
const other = { "vm-a": "vm-b", "vm-b": "vm-a" } as const;

const hostOf = (machine: Machine): Addresses => ({
  ipv4: `10.77.0.${numberOf[machine]}`,
  ipv6: `fd77::${numberOf[machine]}`,
});
const inPods = (machine: Machine, last: string): Addresses => ({
  ipv4: `10.244.${numberOf[machine]}.${last}`,
  ipv6: `fd44:${numberOf[machine]}::${last}`,
});
const podOf = (machine: Machine) => ({ place: `pod of ${machine}`, at: inPods(machine, "2") });
const prefixLength = { ipv4: 24, ipv6: 64 } as const;

interface Kind {
  readonly port: number;
  readonly masquerades: boolean;
  backend(instance: Instance): { readonly place: string; readonly at: Addresses };
}

export const kinds = {
  "a container": { port: 6_001, masquerades: false, backend: podOf },
  "a pod of a third machine": { port: 6_002, masquerades: true, backend: () => podOf("tracker1") },
  "a pod of the other instance": { port: 6_003, masquerades: true, backend: (instance) => podOf(other[instance]) },
  "another host": { port: 6_004, masquerades: true, backend: () => ({ place: "tracker1", at: hostOf("tracker1") }) },
  "another address of the host": {
    port: 6_005,
    masquerades: false,
    backend: (instance) => ({ place: instance, at: inPods(instance, "1") }),
  },
} as const satisfies Record<string, Kind>;

/** Only vm-a publishes this port. */
export const sourceOnly = { port: 6_010, masquerades: false, backend: podOf } as const satisfies Kind;
/** Only vm-a publishes this port. Its backend is behind the gateway, like a client. */
export const outside = {
  port: 6_011,
  masquerades: true,
  backend: () => ({
    place: "client1",
    at: { ipv4: addressesOf.ipv4.clientAddress, ipv6: addressesOf.ipv6.clientAddress },
  }),
} as const satisfies Kind;

const published: Readonly<Record<Instance, readonly Kind[]>> = {
  "vm-a": [...Object.values(kinds), sourceOnly, outside],
  "vm-b": Object.values(kinds),
};

export const serverOf = (instance: Instance, { port }: Kind): string => `${instance}:${port}`;
const backendPort = (instance: Instance, { port }: Kind): number => port + 100 * numberOf[instance];

/** The name of the server at each published port. */
export function servers(instance: Instance, wanted: readonly Kind[] = Object.values(kinds)): Map<number, string> {
  return new Map(wanted.map((kind) => [kind.port, serverOf(instance, kind)]));
}

export class PassingLab implements AsyncDisposable {
  readonly dual: DualLab;
  readonly #resources: AsyncDisposableStack;
  readonly #ends = new Map<string, Ends>();
  readonly #pods = new Map<Machine, Namespace>();

  private constructor(dual: DualLab, resources: AsyncDisposableStack) {
    this.dual = dual;
    this.#resources = resources;
  }

  static async start(theme: string): Promise<PassingLab> {
    const resources = new AsyncDisposableStack();
    const lab = new PassingLab(resources.use(await DualLab.start(theme, { mtu: 1600 })), resources);
    await lab.#build(theme).catch(async (error: unknown) => {
      await resources.disposeAsync();
      throw error;
    });
    return lab;
  }

  get client(): Ends {
    return this.#at("client1");
  }

  backend(instance: Instance, kind: Kind): Ends {
    return this.#at(kind.backend(instance).place);
  }

  pod(machine: Machine): Namespace {
    return known(this.#pods.get(machine));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #at(place: string): Ends {
    return known(this.#ends.get(place));
  }

  async #build(theme: string): Promise<void> {
    const { fixture } = this.dual;
    const machines = Object.keys(numberOf) as Machine[];
    const places = new Map(["client1", ...machines].map((host) => [host, fixture.namespace(host)]));
    for (const machine of machines) {
      const pod = this.#resources.use(new Namespace(`${theme}-pod${numberOf[machine]}`));
      this.#pods.set(machine, pod);
      places.set(podOf(machine).place, pod.name);
      await fixture.exec(machine, "sh", "-ec", networkScript(machine, pod.name, machines));
    }
    await Promise.all(
      [...places].map(async ([place, name]) => this.#ends.set(place, this.#resources.use(await startEnds(name)))),
    );
    for (const instance of ["vm-a", "vm-b"] as const) {
      await fixture.nft(instance, natRules(instance));
      for (const kind of published[instance]) {
        const hosts = Object.values(kind.backend(instance).at);
        await this.backend(instance, kind).call("serve", serverOf(instance, kind), backendPort(instance, kind), hosts);
      }
    }
  }
}

/** Each machine has a pod, and routes to the pods of the others. */
function networkScript(machine: Machine, pod: string, machines: readonly Machine[]): string {
  const lines = families.flatMap((family) => {
    const [own, length] = [inPods(machine, "1")[family], prefixLength[family]];
    const quick = family === "ipv6" ? "nodad" : "";
    return [
      `ip addr add ${own}/${length} dev pod0 ${quick}`,
      `ip -n ${pod} addr add ${inPods(machine, "2")[family]}/${length} dev eth0 ${quick}`,
      `ip -n ${pod} route add default via ${own}`,
      ...machines
        .filter((each) => each !== machine)
        .map((each) => `ip route add ${inPods(each, "0")[family]}/${length} via ${hostOf(each)[family]}`),
    ];
  });
  return `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
ip link add pod0 up type veth peer name eth0 netns ${pod}
ip -n ${pod} link set eth0 up
${lines.join("\n")}`;
}

/** As kube-proxy does, the rules mark what they masquerade. Like many that people write, they don't check the address. */
function natRules(instance: Instance): string {
  const rules = published[instance].flatMap((kind) => {
    const [{ at }, port] = [kind.backend(instance), backendPort(instance, kind)];
    const mark = kind.masquerades ? "meta mark set meta mark | 0x4000" : "";
    const match = `meta l4proto { tcp, udp } th dport ${kind.port} ${mark}`;
    return [`${match} dnat ip to ${at.ipv4}:${port}`, `${match} dnat ip6 to [${at.ipv6}]:${port}`];
  });
  return `table inet published {
  chain destinations { type nat hook prerouting priority dstnat; ${rules.join("; ")}; }
  chain sources { type nat hook postrouting priority srcnat; meta mark & 0x4000 != 0 masquerade fully-random; }
}`;
}

function known<T>(value: T | undefined): T {
  if (value === undefined) throw new Error("the lab has no such place");
  return value;
}
