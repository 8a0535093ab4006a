import { describe, expect, it } from "vitest";
import { statusJson, statusLines } from "../../../../services/cli/render/status.ts";
import { renderLines } from "../../../../services/cli/render/text.ts";
import type { ControlStatus, ServiceStatus } from "../../../../src/core/api/status.ts";
import type { GatewayView, InstanceView } from "../../../../src/core/api/views.ts";
import { stalledDisk } from "../../../../src/core/status/disk-trouble.ts";
import type { CertificateFact, Facts, NodeFacts } from "../../../../src/core/status/facts.ts";
import { judge } from "../../../../src/core/status/judge.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

const dayMs = 86_400_000;
const version = "0.3.0";
const gateway = (name: string, more: Partial<GatewayView> = {}): GatewayView => ({
  name,
  version,
  connected: true,
  current: true,
  ...more,
});
const instance = (name: string, more: Partial<InstanceView> = {}): InstanceView => ({
  name,
  version,
  connected: true,
  privateAddresses: [],
  addresses: [],
  ...more,
});
const certificate = (role: string, name: string, days = 25): CertificateFact => ({
  role,
  name,
  expiresAtMs: days * dayMs,
  revoked: false,
});

interface Shape {
  readonly hosts?: number;
  readonly dead?: string;
  readonly control?: Partial<ControlStatus>;
  readonly nodes?: Partial<NodeFacts>;
  readonly certificates?: readonly CertificateFact[];
}

/** A secure cluster with control hosts c1, c2, …, as `baton init` and `baton join` make it. */
function cluster({ hosts: size = 3, dead, control, nodes, certificates = [] }: Shape = {}): Facts {
  const hosts = Array.from({ length: size }, (_, index) => `c${index + 1}`);
  const addressOf = (host: string): string => `10.0.0.${host.slice(1)}`;
  const services = hosts.flatMap((host) =>
    (["coordinator", "tracker"] as const).map((role): ServiceStatus => {
      return {
        name: `${host}-${role}`,
        role,
        address: addressOf(host),
        state: host === dead ? "dead" : "ready",
        version,
      };
    }),
  );
  const store = size >= 3 ? hosts : ["c1"];
  const alive = (names: readonly string[]): string[] => names.filter((name) => name !== dead);
  const natsServers = store.map((host) => {
    const answer = host === dead ? { name: "", version: "" } : { name: host, version: "2.15.1" };
    return { endpoint: `${addressOf(host)}:4222`, address: addressOf(host), tooOldForCopies: false, ...answer };
  });
  const copies = { wanted: store.length, current: alive(store), behind: store.filter((host) => host === dead) };
  const trackers = alive(hosts)
    .slice(0, 2)
    .map((host) => `${host}-tracker`);
  return {
    ...{ nowMs: 0, isPartial: false, natsUpgradeAdvice: "get a newer one" },
    control: {
      ...{ coordinator: "c1-coordinator", leader: "c1-coordinator", storeTrouble: "", services, natsServers },
      shards: [{ shards: 16, assigned: trackers, serving: trackers }],
      streams: ["BATON_FLOWS", "KV_baton"].map((name) => ({ name, ...copies })),
      authorityExpiresAtMs: 3_000 * dayMs,
      ...control,
    },
    nodes: { instances: [instance("vm-a")], gateways: [gateway("gw1"), gateway("gw2")], openRemaps: [], ...nodes },
    access: {
      natsOutdated: [],
      credentials: [...services.map(({ role, name }) => certificate(role, name)), ...certificates],
    },
  };
}

/** `silent`: the hosts whose NATS servers don't answer. */
function withStalls(facts: Facts, stalled: readonly string[], silent: readonly string[]): Facts {
  const isAt = (hosts: readonly string[], address: string): boolean => hosts.includes(`c${address.at(-1)}`);
  const trouble = `can't write to /var/lib/baton: ${stalledDisk}`;
  const services = facts.control.services.map((one) => (isAt(stalled, one.address) ? { ...one, trouble } : one));
  const natsServers = facts.control.natsServers.map((one) =>
    isAt(silent, one.address) ? { ...one, version: "" } : one,
  );
  return { ...facts, control: { ...facts.control, services, natsServers } };
}

const screen = (facts: Facts, columns = 0, explainsRisks = false): string[] =>
  renderLines(statusLines(judge(facts), facts, columns, explainsRisks), { colours: false, width: 0 });
/** The lines below the header, with single spaces. */
function tableOf(lines: readonly string[]): string[] {
  const header = lines.findIndex((line) => line.startsWith("HOST"));
  return lines.slice(header + 1, [...lines, ""].indexOf("", header)).map((line) => line.replace(/ +/g, " "));
}
const verdict = (facts: Facts): string[] => [judge(facts).health, ...judge(facts).findings.map(({ id }) => id)];
const risks = (facts: Facts): string[] =>
  judge(facts).singleFailures.map(({ host, stops, has }) => `${host} ${stops}: ${has.join(", ")}`);

describe("single failures", () => {
  it("of a first host that is also the gateway stop the packets", () => {
    const facts = cluster({ hosts: 1, nodes: { gateways: [gateway("c1")] } });
    expect(verdict(facts)).toEqual(["healthy"]);
    expect(risks(facts)).toEqual([
      "c1 packets: the only gateway, the only copy of the store, the only coordinator, the only copy of 16 shards",
    ]);
    expect(screen(facts, 0, true).join("\n")).toMatch(
      /--role gateway\n.*--role control {2}for two further hosts.*\n.*baton backup FILE/,
    );
  });

  it("of two control hosts are only that of the store's", () => {
    expect(risks(cluster({ hosts: 2 }))).toEqual(["c1 remaps: the only copy of the store"]);
    expect(screen(cluster({ hosts: 2 }), 0, true).join("\n")).toContain("for a third host");
  });

  it("are none with three control hosts and two gateways", () => {
    expect(judge(cluster())).toMatchObject({ health: "healthy", findings: [], singleFailures: [], isComplete: true });
  });

  it("are both other hosts while one of three is dead", () => {
    const facts = cluster({ dead: "c3" });
    expect(verdict(facts)).toEqual(["degraded", "services-down", "store-copies"]);
    expect(judge(facts).findings[0]).toMatchObject({
      text: "On c3, the coordinator, tracker and NATS server do not answer.",
      next: expect.stringContaining("baton nodes remove c3"),
    });
    expect(risks(facts)).toEqual(
      ["c1", "c2"].map((host) => `${host} remaps: a copy that the store needs for its majority`),
    );
  });

  it("include a bucket that has stayed at one copy", () => {
    const { streams } = cluster().control;
    const bucket = { name: "KV_baton-access", wanted: 1, current: ["c2"], behind: [] };
    expect(risks(cluster({ control: { streams: [...streams, bucket] } }))).toEqual([
      "c2 remaps: the only copy of KV_baton-access",
    ]);
  });

  it("count services with one address as one host", () => {
    const { services, natsServers } = cluster().control;
    const together = <T>(all: readonly T[]): T[] => all.map((one) => ({ ...one, address: "10.0.0.1" }));
    const facts = cluster({ control: { services: together(services), natsServers: together(natsServers) } });
    expect(judge(facts).singleFailures).toMatchObject([{ host: "c1", has: { length: 3 } }]);
  });
});

describe("the health", () => {
  const { services, natsServers, shards } = cluster().control;
  const waitingFor = [{ node: "vm-a", sinceMs: -120_000, what: "apply its state" }];
  const old = natsServers.map((one) => ({ ...one, version: "2.9.10", tooOldForCopies: true }));
  const noNodes = { instances: [], gateways: [] };
  const serving = (names: readonly string[]) => shards.map((group) => ({ ...group, serving: names }));

  it("is degraded by a stream with one of three copies, and the advice names its server", () => {
    const facts = cluster({ control: { streams: [{ name: "BATON_AUDIT", wanted: 3, current: ["c2"], behind: [] }] } });
    expect(verdict(facts)).toEqual(["degraded", "store-copies"]);
    expect(judge(facts).findings[0]?.next).toMatch(/restart nats-server on c2$/);
  });

  it.each<[string, Shape]>([
    ["failing held-back", { nodes: { instances: [instance("vm-a", { heldBack: "why" })] } }],
    ["failing no-gateway-connected", { nodes: { gateways: [gateway("gw1", { connected: false })] } }],
    ["failing shards-without-copy", { control: { shards: serving([]) } }],
    ["degraded shard-copies", { control: { shards: serving(["c1-tracker"]) } }],
    ["degraded store-empty", { nodes: noNodes, certificates: [certificate("agent", "vm-a")] }],
    ["healthy no-nodes", { nodes: noNodes }],
    ["degraded services-down", { control: { services: services.slice(0, -1) } }],
    [
      "degraded coordinators-not-ready",
      { control: { services: services.map((one, index) => (index === 2 ? { ...one, state: "not-ready" } : one)) } },
    ],
    ["degraded store-copies", { control: { streams: [] } }],
    ["degraded nats-too-old", { control: { natsServers: old } }],
    ["healthy nats-too-old-to-grow", { hosts: 1, control: { natsServers: old.slice(0, 1) } }],
    ["degraded gateways-down", { nodes: { gateways: [gateway("gw1"), gateway("gw2", { connected: false })] } }],
    ["degraded agents-down", { nodes: { instances: [instance("vm-a", { connected: false })] } }],
    ["healthy left-in-order", { nodes: { instances: [instance("vm-a", { connected: false, leftInOrder: true })] } }],
    ["degraded node-troubles", { nodes: { instances: [instance("vm-a", { troubles: ["a firewall"] })] } }],
    ["degraded agents-down", { nodes: { instances: [instance("vm-a", { connected: false, troubles: ["a disk"] })] } }],
    [
      "degraded agents-down node-troubles",
      {
        nodes: {
          instances: [
            instance("vm-a", { connected: false, troubles: ["a brake"], troubleCauses: ["failover-blocked"] }),
          ],
        },
      },
    ],
    [
      "degraded agents-down node-troubles",
      {
        nodes: {
          instances: [instance("vm-a", { connected: false, troubles: ["no standby"], troubleCauses: ["no-standby"] })],
        },
      },
    ],
    [
      "failing failover-aborts",
      {
        nodes: { instances: [instance("vm-a", { troubles: ["it has aborted"], troubleCauses: ["failover-aborted"] })] },
      },
    ],
    [
      "failing remaps-stalled",
      {
        nodes: {
          openRemaps: [{ id: "r1", phase: "draining", waitingFor, stall: { place: "in-target", message: "" } }],
        },
      },
    ],
    ["degraded remaps-waiting", { nodes: { openRemaps: [{ id: "r1", phase: "arming", waitingFor }] } }],
    ["healthy", { nodes: { openRemaps: [{ id: "r1", phase: "draining", waitingFor }] } }],
    ["degraded certificates-expire", { certificates: [certificate("agent", "vm-a", 3)] }],
    ["healthy", { certificates: [certificate("agent", "vm-a", 29), certificate("agent", "vm-a", 3)] }],
    ["degraded control-hosts-change", { control: { controlChange: "the others remove c2" } }],
    ["healthy store-adopted", { control: { lastAdoption: { atMs: -60_000, addresses: 2 } } }],
    ["healthy", { control: { lastAdoption: { atMs: -dayMs, addresses: 2 } } }],
    ["healthy people-expire", { certificates: [certificate("view", "ann", 3)] }],
    ["degraded authority-expires", { control: { authorityExpiresAtMs: 30 * dayMs } }],
  ])("is %s (case %#)", (expected, shape) => {
    expect(verdict(cluster(shape)).join(" ")).toBe(expected);
  });

  it("names a NATS server that has not loaded the members", () => {
    const facts = cluster();
    const access = { credentials: facts.access?.credentials ?? [], natsOutdated: ["10.0.0.2:4222"] };
    expect(verdict({ ...facts, access })).toEqual(["degraded", "nats-users-outdated"]);
  });

  it("does not miss a removed host that the gossip remembers", () => {
    const removed: ServiceStatus = {
      name: "c9-coordinator",
      role: "coordinator",
      address: "10.0.0.9",
      state: "dead",
      version,
    };
    const certificates = [{ ...certificate("coordinator", removed.name), revoked: true }];
    expect(verdict(cluster({ control: { services: [...services, removed] }, certificates }))).toEqual(["healthy"]);
  });

  it("without a leader gives the cause, and promises nothing", () => {
    const facts = { ...cluster({ control: { storeTrouble: "no connection to NATS", leader: "" } }), nodes: undefined };
    expect(verdict(facts)).toEqual(["failing", "no-leader"]);
    expect(screen(facts).join("\n")).toContain("c1-coordinator can't use the store: no connection to NATS");
    expect(screen(facts).join("\n")).not.toContain("survive");
  });

  it.each([
    { hosts: 1, stalled: [], silent: [], advice: /^ask again/ },
    { hosts: 1, stalled: [], silent: ["c1"], advice: /^start NATS.*baton restore/ },
    { hosts: 1, stalled: ["c1"], silent: [], advice: /^mend the trouble of c1 first/ },
    { hosts: 3, stalled: ["c1"], silent: ["c1"], advice: /^ask again/ },
    { hosts: 3, stalled: ["c1"], silent: ["c2"], advice: /^start NATS/ },
    { hosts: 3, stalled: ["c1", "c2"], silent: ["c1"], advice: /^mend the trouble of c1 and c2 first/ },
  ])("without a store, with stalled disks at $stalled and silent NATS at $silent of $hosts hosts", (row) => {
    const facts = cluster({ hosts: row.hosts, control: { storeTrouble: "TIMEOUT", leader: "" } });
    const { findings } = judge({ ...withStalls(facts, row.stalled, row.silent), nodes: undefined });
    expect(findings.find(({ id }) => id === "no-leader")?.next).toMatch(row.advice);
  });

  it("does not advise to start a NATS server on a stalled disk (B13)", () => {
    const advice = (stalled: readonly string[]) =>
      judge(withStalls(cluster(), stalled, ["c2"])).findings.find(({ id }) => id === "services-down")?.next;
    expect([advice(["c2"]), advice(["c3"])]).toEqual(["mend the trouble of c2 first", "start it"]);
  });
});

it.each([80, 200])("a thousand instances with all kinds of trouble stay readable in %i columns", (columns) => {
  const instances = Array.from({ length: 1_000 }, (_, index) =>
    instance(`web-${index}`, {
      connected: index % 3 > 0,
      version: `0.${index % 7}.0`,
      addresses: [ip("203.0.113.10")],
      troubles: ["a firewall drops the packets of the channels"],
    }),
  );
  const certificates = instances.map(({ name }) => certificate("agent", name, 2));
  const gateways = [gateway("gw1"), gateway("gw2", { connected: false })];
  const facts = cluster({ dead: "c3", nodes: { instances, gateways }, certificates });
  const lines = screen(facts, columns);
  const text = lines.join(" ").replace(/\s+/g, " ");
  for (const finding of judge(facts).findings) expect(text).toContain(finding.text.replace(/\s+/g, " "));
  expect(tableOf(lines)).toHaveLength(7);
  expect(lines.filter((line) => line.length > columns)).toEqual([]);
  expect(text).toMatch(/On c3.* c3 control down .* 999 more hosts \(330 down, 666 trouble, 3 up\).*Without gw1, all/);
});

describe("the table of hosts", () => {
  const address = ip("10.0.1.100");
  const many = Array.from({ length: 1_000 }, (_, index) => ip(`10.1.${index >> 8}.${index & 255}`));
  const serving = (...instances: InstanceView[]): Facts => cluster({ hosts: 1, nodes: { gateways: [], instances } });

  it("makes a few lines of two healthy hosts", () => {
    expect(screen(serving(instance("c1"), instance("vm-b", { addresses: [address] })), 80)).toEqual([
      "The cluster is healthy. c1-coordinator leads. 1 public address, 0 open remaps.",
      "HOST  ROLES          STATE  VERSION  ADDRESSES",
      "c1    control,agent  up     0.3.0    -",
      "vm-b  agent          up     0.3.0    10.0.1.100",
      "",
      "Without c1, remaps stop.",
      "Reasons and remedies:  baton status --redundant",
    ]);
  });

  it.each<[string, Partial<InstanceView>]>([
    ["down", { connected: false }],
    ["down,drained", { connected: false, cordoned: true, drained: true, leftInOrder: true }],
    ["cordoned", { cordoned: true }],
    ["held-back", { heldBack: "why" }],
    ["trouble", { troubles: ["a firewall"] }],
  ])("has the state %s, also in JSON", (states, more) => {
    const facts = serving(instance("vm-b", more));
    expect(tableOf(screen(facts))).toContain(`vm-b agent ${states} 0.3.0 -`);
    expect(statusJson(judge(facts), facts)).toMatchObject({ hosts: [{}, { name: "vm-b", states: states.split(",") }] });
  });

  it("has one row for the services of one host, whatever their names", () => {
    const facts = serving(instance("web", { privateAddresses: [ip("10.0.0.1")], connected: false, version: "0.2.0" }));
    expect(tableOf(screen(facts))).toEqual(["c1 (web) control,agent partly-down 0.3.0,0.2.0 -"]);
  });

  it("fits a thousand healthy hosts on one screen, with the control host", () => {
    const lines = screen(serving(...many.map((one, index) => instance(`a${index}`, { addresses: [one] }))), 80);
    expect(lines).toHaveLength(23);
    expect(tableOf(lines).slice(-2)).toEqual(["c1 control up 0.3.0 -", expect.stringMatching(/^98\d more hosts/)]);
  });

  it.each([
    ["vm-b", many, /^vm-b .* 10\.1\.0\.0 (10\.1\.0\.\d )+\+99\d$/],
    [`ip-10-0-0-7.${"long.".repeat(12)}internal`, many, /^ip-10-0-0-7.*….*internal .* 10\.1\.0\.0 \+999$/],
    ["a-host-with-a-long-name", [ip("2001:db8:1111:2222:3333:4444:5555:6666")], / 1 address$/],
  ])("fits %s in 80 columns, and cuts no address", (name, addresses, row) => {
    const lines = screen(serving(instance(name, { addresses })), 80);
    expect(tableOf(lines)).toContainEqual(expect.stringMatching(row));
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
  });

  it("follows what the operator must do, of which a drained host that must stay on comes first", () => {
    const instances = [instance("vm-a", { cordoned: true, drained: true, addresses: [address] })];
    const mapped = { address, instance: "vm-a", private: ip("10.0.0.9"), generation: 1n };
    const ofDrains = { addresses: [mapped], remaps: [], members: [] };
    const lines = screen(cluster({ control: { shards: [] }, nodes: { instances, ofDrains } }));
    expect(lines[0]).toMatch(/^\w+: Don't switch the drained host vm-a off/);
    expect(lines.join("\n")).toMatch(
      /^failure: No tracker.*^The cluster is failing.*^vm-a +agent +(needed|draining) /ms,
    );
  });
});

describe("the effect of a single failure", () => {
  const address = ip("10.0.1.100");
  const holder = { instance: "vm-b", connected: true, holds: true, connectionsLeft: 0, ownAddresses: [] };

  /** The tracker beside vm-b has the only copies, as after a drain of the control host. */
  function effects(more: Partial<InstanceView>, floating: NodeFacts["floating"] = []): string[] {
    const hosted: ServiceStatus = {
      name: "vm-b",
      role: "hosted-tracker",
      address: "10.0.0.9",
      state: "ready",
      version,
    };
    const services = [...cluster({ hosts: 1 }).control.services, hosted];
    const control = { services, shards: [{ shards: 16, assigned: ["vm-b"], serving: ["vm-b"] }] };
    const nodes = { gateways: [], instances: [instance("vm-b", more)], floating };
    return screen(cluster({ hosts: 1, control, nodes })).filter((line) => line.startsWith("Without"));
  }

  it.each<[string, Partial<InstanceView>, NodeFacts["floating"]]>([
    [", and clients lose 10.0.1.100 unless a standby takes over", { addresses: [address] }, []],
    [", and clients lose 10.0.1.100 unless a standby takes over", {}, [{ address, hosts: [holder] }]],
    [", and a standby takes over 10.0.1.100", { addresses: [address], coveredAddresses: [address] }, []],
    ["", {}, []],
  ])("never is that packets still flow without an instance (case %#)", (effect, more, floating) => {
    expect(effects(more, floating)).toEqual([
      "Without c1, remaps stop, and packets still flow.",
      `Without vm-b, remaps stop${effect}.`,
    ]);
  });
});

it.each([
  [true, true, ["healthy"]],
  [true, false, ["degraded", "floating-unheld"]],
  [false, true, ["degraded", "floating-unheld"]],
])("a floating address whose host has connected=%s and holds=%s is %j", (connected, holds, expected) => {
  const hosts = [{ instance: "vm-a", connected, holds, connectionsLeft: 0, ownAddresses: [] }];
  expect(verdict(cluster({ nodes: { floating: [{ address: ip("10.0.1.100"), hosts }] } }))).toEqual(expected);
});

it("does not mention gateways in a cluster that has none", () => {
  const nodes = { gateways: [], instances: [instance("vm-a", { troubles: ["its link is down"] })] };
  expect(screen(cluster({ nodes })).join()).not.toContain("gateway");
});

describe("a new cluster", () => {
  const control = { isNew: true, shards: [] };

  it("is starting while its trackers have no shards, and keeps the health that programs know", () => {
    const facts = cluster({ hosts: 1, control });
    expect(statusJson(judge(facts), facts)).toMatchObject({ health: "failing", starting: true });
    expect(screen(facts)[0]).toMatch(/^The cluster is starting/);
    expect(screen(facts).join("\n")).not.toMatch(/failing|failure:/);
  });

  it.each<[string, Shape]>([
    ["its time is over", { control: { shards: [] } }],
    ["it is healthy", { control: { isNew: true } }],
    ["a service has died", { hosts: 2, dead: "c2", control }],
    ["a node is held back", { control, nodes: { instances: [instance("vm-a", { heldBack: "why" })] } }],
  ])("is not starting if %s", (_when, shape) => {
    expect(judge(cluster(shape))).not.toHaveProperty("starting");
  });
});

it.each<[string, Shape]>([
  ["vm-a", { nodes: { instances: [instance("vm-a", { connected: false, addresses: [ip("10.0.1.100")] })] } }],
  ["gw2", { nodes: { gateways: [gateway("gw1"), gateway("gw2", { connected: false })] } }],
  ["c3", { dead: "c3" }],
])("advises one command for the dead host %s", (name, shape) => {
  expect(judge(cluster(shape)).findings[0]?.next).toMatch(
    new RegExp(`for good: {2}baton nodes remove ${name} --dead$`),
  );
});

it("advises the command that also revokes a lost host", () => {
  const facts = cluster({ nodes: { instances: [instance("vm-a", { connected: false })] } });
  expect(judge(facts).findings[0]?.next).toContain("baton nodes remove vm-a");
  expect(judge({ ...facts, access: undefined }).findings[0]?.next).toContain("baton instances rm vm-a");
});
