/** The ports that `baton floating init` chooses, also when it is repeated. */
import { describe, expect, it } from "vitest";
import { previewLines } from "../../../services/cli/floating/drain-preview.ts";
import { chooseOptions, type InitPortOptions } from "../../../services/cli/floating/init/choice.ts";
import { choosePorts } from "../../../services/cli/floating/ports.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import type { PortRange } from "../../../src/core/flow/port-range.ts";
import { floatingFields } from "../../../src/floating/config.ts";
import { keptPorts, type PortUse } from "../../../src/floating/ports/port-list.ts";
import { judgeProgram } from "../../../src/floating/ports/programs.ts";
import type { Proposal } from "../../../src/floating/ports/proposals.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";

const fresh: FloatingAddress = { address: "10.0.1.100" as IpAddress, peers: ["10.0.1.12" as IpAddress] };
const safe = (port: PortRange): PortUse => ({ port, program: "nginx", isSafe: true, reason: "" });
const unsafe = (port: PortRange): PortUse => ({ port, program: "mosquitto", isSafe: false, reason: "" });
const servers = [safe("tcp/22"), safe("tcp/443"), unsafe("tcp/1883")];

/** Both commands return the ports that are kept. */
class Host {
  entry = fresh;
  #proposal: Proposal | undefined;

  init(uses: readonly PortUse[], given: InitPortOptions = {}): string {
    const choice = chooseOptions(this.entry, this.#proposal, uses, given);
    this.#proposal = choice.proposal;
    return this.add(choice.options);
  }

  add(options: InitPortOptions): string {
    this.entry = choosePorts(this.entry, options, { ports: [], hasPublishedPorts: false }).entry;
    floatingFields.floating.parse([this.entry]);
    return keptPorts(this.entry).join();
  }
}

it.each([
  ["haproxy", "tcp", 5432, ["PostgreSQL"], true],
  ["IPVS", "tcp", 80, [], true],
  ["dnsmasq", "udp", 53, [], true],
  ["dnsmasq", "udp", 67, [], false],
  ["pgbouncer", "tcp", 6432, ["Redis"], true],
  ["pgbouncer", "tcp", 6432, ["PostgreSQL"], false],
  ["mosquitto", "tcp", 443, [], false],
  [undefined, "tcp", 80, [], false],
])("%s at %s/%i beside %j is safe: %s", (program, protocol, port, databases, isSafe) => {
  expect(judgeProgram(program, { protocol, port }, databases).isSafe).toBe(isSafe);
});

describe("a repeated init", () => {
  it.each<[InitPortOptions, string]>([
    [{}, "tcp/22,tcp/80,tcp/443"],
    [{ keep: "all", affinity: "client" }, "tcp/22,tcp/80,tcp/443"],
    [{ include: ["tcp/1883"] }, "tcp/22,tcp/80,tcp/443,tcp/1883"],
    [{ except: ["22"] }, "tcp/80,tcp/443"],
    [{ ports: ["tcp/443"] }, "tcp/443"],
    [{ ports: ["1-65535"] }, "tcp/1-65535,udp/1-65535"],
    [{ include: ["1-65535"] }, "tcp/1-65535,udp/1-65535"],
    [{ except: ["1-65535"] }, ""],
  ])("changes nothing after %j, and with a new web server keeps %j", (given, expected) => {
    const host = new Host();
    host.init(servers, given);
    const first = host.entry;
    host.init(servers);
    expect(host.entry).toEqual(first);
    expect(host.init([...servers, safe("tcp/80")])).toBe(expected);
  });

  it("does not restore a port that the operator has taken from the list, until it is included", () => {
    const host = new Host();
    host.init(servers);
    host.add({ ports: ["tcp/443"] });
    expect([host.init(servers), host.init(servers)]).toEqual(["tcp/443", "tcp/443"]);
    host.add({ except: ["20-30"] });
    expect(host.init(servers, { include: ["tcp/22"] })).toBe("tcp/22,tcp/443");
  });

  it("keeps the port of a stopped server, and drops one that another program has taken", () => {
    const host = new Host();
    host.init(servers);
    expect(host.init([unsafe("tcp/443")])).toBe("tcp/22");
  });

  it("keeps no port until a safe server runs", () => {
    const host = new Host();
    expect(host.init([unsafe("tcp/1883")], { except: ["22"] })).toBe("");
    expect(host.init(servers)).toBe("tcp/443");
  });
});

it("init keeps the list of an earlier add, and add replaces init's empty list", () => {
  const first = new Host();
  first.add({ ports: ["tcp/1883"] });
  expect(first.init(servers)).toBe("tcp/1883");
  expect(first.entry.keep).toBe("planned");
  const second = new Host();
  second.init([]);
  expect(second.add({ ports: ["tcp/80"] })).toBe("tcp/80");
});

it("init leaves an unknown server out of a safe range", () => {
  expect(new Host().init([safe("tcp/32768-60999"), unsafe("tcp/50051")])).toBe("tcp/32768-50050,tcp/50052-60999");
});

it("a drain's preview names only the busiest ports", () => {
  const broken = new Map(Array.from({ length: 1_000 }, (_, index): [Port, number] => [`tcp/${40_000 + index}`, 1]));
  broken.set("tcp/1883", 5);
  const forecast = { entry: fresh, moves: true, kept: new Map(), broken, udpToLearn: [], udpLeftOut: [] };
  expect(previewLines([forecast], [], {})[1]).toMatch(/1,005 connections: tcp\/1883 \(5\), .* and 995 other ports\./);
});
