/**
 * A host that balances its connections with IPVS, on Debian 12's kernel in QEMU. It needs what debian.test.ts needs.
 * Each test continues the one before.
 */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { bridgeOf } from "../../../services/lab/network-script.ts";
import { protocols } from "../../../src/core/flow/flow.ts";
import { families } from "../../system/dual-lab.ts";
import { Namespace } from "../../system/kernel/namespace.ts";
import { addressesOf } from "../../system/lab-fixture.ts";
import {
  Conversations,
  cutAll,
  type Ends,
  everywhere,
  expectServerReset,
  startEnds,
  untilUdpSettled,
} from "../../system/translated/conversations.ts";
import { explainFailures } from "./journal.ts";
import { eventually, LabMachine } from "./lab-machine.ts";
import { stepMs } from "./machine.ts";
import { systemUnderTest } from "./system.ts";

vi.setConfig({ testTimeout: stepMs, hookTimeout: 2 * stepMs });

/** `masqueraded`: as kube-proxy does. `untracked`: for connections that begin while IPVS bypasses connection tracking. */
const ports = { plain: 6_001, masqueraded: 6_002, untracked: 6_003 } as const;
type Service = keyof typeof ports;
const realPortOffset = 1_000;
/** The tracker's host is the real server, because it needs no gateway. */
const realServer = { host: "tracker1", ipv4: "10.77.0.31", ipv6: "fd77::31" } as const;
const patience = { withinMs: 60_000 };

const directServer = { port: 6_004, ipv4: "10.77.0.99", ipv6: "fd77::99", linkAddress: "02:00:00:00:00:99" } as const;
const virtualAddresses = families.map((family) => addressesOf[family].privateOf["vm-b"]);

const keepalivedConfig = families.flatMap((family) =>
  protocols.flatMap((protocol) =>
    [
      ...Object.values(ports).map((port) => [port, "NAT", `${realServer[family]} ${port + realPortOffset}`]),
      [directServer.port, "DR", `${directServer[family]} ${directServer.port}`],
    ].map(
      ([port, method, server]) => `virtual_server ${addressesOf[family].privateOf["vm-b"]} ${port} {
  lb_algo rr
  lb_kind ${method}
  protocol ${protocol.toUpperCase()}
  real_server ${server} {
  }
}`,
    ),
  ),
);

/** The server has the virtual addresses too, so it could not answer a neighbour request from one of them. */
async function startDirectServer({ fixture, machine }: LabMachine, resources: AsyncDisposableStack): Promise<Ends> {
  const [namespace, { linkAddress }] = [resources.use(new Namespace("ipvs-server")), directServer];
  const { cables, defaultVia } = hostOf(fixture.lab, "vm-b");
  const fabric = fixture.lab.plan.fabricNamespace;
  const script = [
    "sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2 net.ipv6.conf.default.accept_dad=0",
    `ip link add eth0 up address ${linkAddress} type veth peer name direct netns ${fabric}`,
    ...cables.map(({ network }) => `ip -n ${fabric} link set direct master ${bridgeOf[network]} up`),
    `ip address add ${directServer.ipv4}/24 dev eth0; ip address add ${directServer.ipv6}/64 dev eth0`,
    ...virtualAddresses.map((address) => `ip address add ${address} dev lo`),
    ...families.map((family) => `ip route add default via ${defaultVia[0]?.[family]}`),
  ];
  namespace.exec("sh", "-ec", script.join("\n"));
  for (const family of families)
    await machine.run(`ip neighbour replace ${directServer[family]} lladdr ${linkAddress} dev eth0`);
  const server = resources.use(await startEnds(namespace.name));
  await server.call("serve", "direct", directServer.port, virtualAddresses);
  return server;
}

/** Under emulation a remap takes longer than the 30 s for which connection tracking keeps a short UDP flow. */
const directorScript = `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
nft 'table inet proxy { chain s { type nat hook postrouting priority srcnat; th dport ${ports.masqueraded + realPortOffset} masquerade; }; }'
sysctl -qw net.netfilter.nf_conntrack_udp_timeout=600 net.netfilter.nf_conntrack_udp_timeout_stream=600
cat >/etc/keepalived/keepalived.conf <<END
${keepalivedConfig.join("\n")}
END
systemctl restart keepalived`;

/** The real server shares a network with the gateway, and must send its replies through IPVS nevertheless. */
const realServerScript = `sysctl -qw net.ipv4.conf.all.accept_redirects=0 net.ipv4.conf.eth0.accept_redirects=0 net.ipv6.conf.eth0.accept_redirects=0
ip route replace 198.51.100.0/24 via 10.77.0.12
ip route replace 2001:db8:c::/64 via fd77::12`;

describe("an instance with IPVS", () => {
  const resources = new AsyncDisposableStack();
  let lab: LabMachine;
  let client: Ends;
  let backend: Ends;
  let remaps: RemapJson[];
  const old: Conversations[] = [];

  const open = (...services: readonly Service[]) =>
    Conversations.open(client, new Map(services.map((name) => [ports[name], name])), patience);
  const remapBoth = async (to: string) => {
    remaps = [];
    for (const family of families)
      remaps.push(await lab.remap(addressesOf[family].publicAddress, to, "--udp-idle=10m"));
  };

  beforeAll(async () => {
    lab = resources.use(await LabMachine.start(await systemUnderTest(), "vm-b"));
    const start = async (host: string) => resources.use(await startEnds(lab.fixture.namespace(host)));
    [client, backend] = [await start("client1"), await start(realServer.host)];
    const other = await start("vm-a");
    for (const [name, port] of Object.entries(ports)) {
      await backend.call("serve", name, port + realPortOffset, everywhere);
      await other.call("serve", "vm-a", port, everywhere);
    }
    await other.call("serve", "vm-a", directServer.port, everywhere);
    await lab.fixture.exec(realServer.host, "sh", "-ec", realServerScript);
    await lab.machine.run(directorScript);
    await lab.startInstance("vm-b");
    await lab.untilReady();
  });

  afterAll(() => resources.disposeAsync());
  explainFailures(() => lab.machine);

  it("gets new connections as a target, although it has no socket for them (D34)", async () => {
    const stays = await Conversations.open(client, new Map([[ports.plain, "vm-a"]]), { ...patience, over: ["tcp"] });
    await stays.expectAnswers("before");
    await remapBoth("vm-b");
    await untilUdpSettled(() => lab.machine.run("nft list sets inet"));
    old.push(await open("plain", "masqueraded"));
    await old[0]?.expectAnswers("hello");
    await stays.expectAnswers("after");
    await stays.close();
    for (const remap of remaps) await lab.completed(remap);
  });

  it("keeps and counts its connections as a source, also those that connection tracking did not know (D33)", async () => {
    await lab.machine.run("systemctl stop baton-agent; sysctl -qw net.ipv4.vs.conntrack=0");
    old.push(await open("untracked"));
    await old[1]?.expectAnswers("hello");
    const entries = async () => {
      const lines = (await lab.machine.run("conntrack -L -f ipv4; conntrack -L -f ipv6")).split("\n");
      return lines.filter((line) => line.includes(`dport=${ports.untracked} `));
    };
    expect(await entries()).toEqual([]);
    await lab.machine.run("systemctl start baton-agent");
    await lab.untilReady();
    await expect.poll(entries, eventually).toHaveLength(families.length * protocols.length);
    // IPVS does not record whether a UDP flow was answered, so it counts from its next answer.
    await old[1]?.expectAnswers("tracked");
    await remapBoth("vm-a");
    await backend.call("push", "news");
    for (const group of old) {
      await group.expectHeard("news");
      await group.expectAnswers("after");
    }
    const remaining = protocols.length * Object.keys(ports).length;
    for (const { id } of remaps) await lab.fixture.follow(id, ({ flows }) => flows.remaining === remaining);
  });

  it("resets both ends at a cut, and IPVS ends its connections too (D35)", async () => {
    const ids = remaps.map(({ id }) => id);
    for (const report of await cutAll(lab.fixture, ids, eventually.timeout)) {
      expect(report.flows).toMatchObject({ cut: protocols.length * Object.keys(ports).length, lost: 0 });
      expect(JSON.stringify(report)).not.toContain("could not reset");
    }
    for (const group of old) await group.expectReset();
    for (const name of Object.keys(ports)) await expectServerReset(backend, name);
    expect(await lab.machine.run("cat /proc/net/ip_vs_conn")).not.toContain("ESTABLISHED");
  });

  it("keeps, counts and cuts connections with direct routing (D33, D35)", async () => {
    const server = await startDirectServer(lab, resources);
    await remapBoth("vm-b");
    for (const remap of remaps) await lab.completed(remap);
    const group = await Conversations.open(client, new Map([[directServer.port, "direct"]]), patience);
    await group.expectAnswers("hello");
    await remapBoth("vm-a");
    const ids = remaps.map(({ id }) => id);
    for (const id of ids) await lab.fixture.follow(id, ({ flows }) => flows.remaining === protocols.length);
    await untilUdpSettled(() => lab.fixture.exec("vm-a", "nft", "list", "sets", "inet"));
    await server.call("push", "news");
    await group.expectHeard("news");
    await group.expectAnswers("after");
    for (const report of await cutAll(lab.fixture, ids, eventually.timeout))
      expect(report.flows).toMatchObject({ cut: protocols.length, lost: 0 });
    await group.expectReset();
    await expectServerReset(server, "direct");
  });
});
