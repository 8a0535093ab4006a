/**
 * Drops old connections' packets at each point of their way, one point and one direction at a time, while baton's test
 * packets pass. Both families drain at the same time (SPEC R20, R21).
 */
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf } from "../../../../services/lab/lab.ts";
import { killService, readinessOf, startService } from "../../../../services/lab/services.ts";
import { ports } from "../../../../services/lab/traffic/protocol.ts";
import { families } from "../../../system/dual-lab.ts";
import { addressesOf, publicAddress, until } from "../../../system/lab-fixture.ts";
import { containerPorts, points, reportedWithinMs, StallLab, type Traffic } from "../../../system/stall-lab.ts";
import { inFull } from "../../extent.ts";

type PointName = keyof typeof points;

interface Way {
  readonly traffic: readonly Traffic[];
  readonly options?: readonly string[];
  readonly fastPath: boolean;
  readonly points: readonly PointName[];
}

const count = 12;
const intervalMs = 50;
const echoes = { kind: "echo", count, intervalMs } as const;
const mixed = [echoes, { kind: "push", count, intervalMs }, { kind: "echo", count: 30 }] as const;
const translated = { ...echoes, fromPort: containerPorts.first };
const atGateway = ["requests at the gateway", "answers at the gateway"] as const;
const between = ["requests between the hosts", "answers between the hosts"] as const;
const inTarget = ["requests in the target", "answers in the target"] as const;
const inSource = ["requests in the source", "answers in the source"] as const;

const firstWays: Readonly<Record<string, Way>> = {
  "without the fast path": {
    traffic: mixed,
    fastPath: false,
    points: [...atGateway, ...inTarget, ...between, ...inSource, "answers in the source, before baton's rules"],
  },
  "to a container": {
    traffic: [translated],
    fastPath: true,
    points: [
      "answers at the gateway",
      ...between,
      ...inSource,
      "requests in the container",
      "answers in the container",
    ],
  },
  // A server that only answers does not notice requests that are lost before the target.
  "from a container": {
    traffic: [{ ...translated, kind: "push" }],
    fastPath: true,
    points: ["requests at the gateway"],
  },
};

const secondWays: Readonly<Record<string, Way>> = {
  "with the fast path": {
    traffic: [echoes],
    fastPath: true,
    points: ["answers at the gateway", ...between, ...inFull(...inSource)],
  },
  "with direct return": {
    traffic: mixed,
    options: ["--return=direct"],
    fastPath: true,
    points: [...atGateway, ...inFull("requests between the hosts", ...inSource)],
  },
  "through a tunnel": {
    traffic: mixed,
    options: ["--channel=vxlan"],
    fastPath: false,
    points: ["requests in the tunnel", ...inFull(...inTarget, "answers in the source")],
  },
  "of one connection": {
    traffic: [{ kind: "push", count: 1, intervalMs }],
    fastPath: true,
    points: ["answers between the hosts"],
  },
  "of uploads": {
    traffic: [{ kind: "upload", count, bytesPerSecond: 20_000 }],
    fastPath: true,
    points: ["answers at the gateway"],
  },
  "of downloads beside idle connections": {
    traffic: [
      { kind: "download", count, bytesPerSecond: 50_000 },
      { kind: "echo", count: 100 },
    ],
    fastPath: true,
    points: ["large answers between the hosts", "requests at the gateway"],
  },
};

/** Tests of one lab take turns. They mostly wait, so the labs run side by side. */
function describeLab(name: string, define: () => void): void {
  describe.concurrent(name, () => {
    describe("with both families", { concurrent: false }, define);
  });
}

function describeWays(ways: Readonly<Record<string, Way>>, labOf: () => StallLab): void {
  describe.each(Object.entries(ways))("a drain %s", (_name, way) => {
    beforeAll(async () => {
      const lab = labOf();
      await lab.useFastPath(way.fastPath);
      await lab.drain(way.traffic, ...(way.options ?? []));
      for (const id of lab.dual.remaps)
        await lab.fixture.follow(id, ({ channel }) => channel?.fastPath === way.fastPath);
    });

    it.each(way.points)("reports the loss of %s (R20)", async (name) => {
      const lab = labOf();
      // Otherwise the stall of a failed test would fail the following ones.
      expect(await lab.expectReported(points[name]).finally(() => lab.untilAllWork())).toBeLessThan(reportedWithinMs);
    });
  });
}

describeLab("a lab with a container", () => {
  let lab: StallLab;
  beforeAll(async () => {
    lab = await StallLab.start("stalls-1");
    await lab.addContainer();
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());

  describeWays(firstWays, () => lab);

  describe("the report of a drain", () => {
    it("counts translated connections that time out as lost (R21)", async () => {
      await lab.drain([{ ...translated, kind: "push" }]);
      const timeouts = (seconds: number) =>
        ["unacknowledged", "max_retrans"].map((name) => `net.netfilter.nf_conntrack_tcp_timeout_${name}=${seconds}`);
      await lab.fixture.exec("vm-a", "sysctl", "-w", ...timeouts(5));
      await using _fault = await lab.drop(points["requests at the gateway"]);
      await lab.untilRemaining(0, 40_000);
      await lab.fixture.exec("vm-a", "sysctl", "-w", ...timeouts(300));
      for (const id of lab.dual.remaps) {
        expect((await lab.fixture.show(id)).flows).toMatchObject({ atSwitch: count, lost: count, closed: 0 });
      }
    });
  });
});

describeLab("a lab without one", () => {
  let lab: StallLab;
  beforeAll(async () => {
    lab = await StallLab.start("stalls-2");
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());

  describeWays(secondWays, () => lab);

  describe("a drain of UDP flows", () => {
    beforeAll(async () => {
      await lab.open([]);
      for (const family of families)
        await lab.client.datagrams({
          group: `flows ${family}`,
          to: addressesOf[family].publicAddress,
          count,
          intervalMs,
        });
      await lab.dual.remap("vm-b");
    });

    afterAll(async () => {
      for (const family of families) await lab.client.collect(`flows ${family}`, { end: true });
    });

    it.each([...between, ...inFull(...inSource)])("reports the loss of %s (R20)", async (name) => {
      const packets = points[name].packets.map((match) =>
        match.replace(/tcp (.port) \S+/, `udp $1 ${ports.datagrams}`),
      );
      expect(await lab.expectReported({ ...points[name], packets })).toBeLessThan(reportedWithinMs);
    });
  });

  describe("a drain whose connections work", () => {
    const deadPort = 31_000;
    const logPort = 5_140;

    beforeAll(async () => {
      await lab.useFastPath(false);
      await lab.dual.peers["vm-a"].call("serve", logPort, "vm-a");
    });

    it("raises no alarm for idle connections, dead clients, slow readers, one-way UDP and scans (R20)", async () => {
      const { fixture, dual, client } = lab;
      await lab.open([
        { kind: "echo", count: 30 },
        { kind: "push", count: 5, intervalMs, fromPort: deadPort },
      ]);
      await using readers = new AsyncDisposableStack();
      for (const family of families) {
        const { publicAddress: to, clientAddress } = addressesOf[family];
        await client.datagrams({ group: `logs ${family}`, to, port: logPort, count, intervalMs });
        for (let reader = 0; reader < count; reader++) {
          const fd = await dual.peers.client1.call("connect", [clientAddress, 0], [to, ports.http]);
          readers.defer(async () => void (await dual.peers.client1.call("close", fd)));
          await dual.peers.client1.call(
            "send",
            fd,
            "GET /content?rate=0 HTTP/1.1\r\nHost: lab\r\nRange: bytes=0-999999999\r\n\r\n",
          );
        }
      }
      await dual.remap("vm-b");
      await dual.peers["vm-a"].call("mute", logPort);
      await using _dead = await lab.drop({
        host: "client1",
        hooks: ["input priority 0"],
        packets: [`tcp dport ${deadPort}-${deadPort + 4}`],
      });
      const script = fileURLToPath(new URL("../../../system/send-packets.ts", import.meta.url));
      const scan = async () => {
        for (let round = 0; round < 5; round++)
          await fixture.exec("client1", process.execPath, script, "scan", publicAddress, `${ports.echo}`, "500");
      };
      await Promise.all([lab.expectNoStall(), scan()]);
      const sockets = await fixture.exec("vm-a", "ss", "-Htno", "state", "established");
      expect(sockets.match(/timer:\(persist/g)?.length).toBeGreaterThanOrEqual(families.length * count);
      for (const family of families) await client.collect(`logs ${family}`, { end: true });
    });

    it("raises no alarm if one packet in twenty is lost in each direction (R20)", async () => {
      await lab.drain([...mixed, translated]);
      const packets = ["meta l4proto tcp th dport 7000-7002", "meta l4proto tcp th sport 7000-7002"].map(
        (match) => `${match} numgen random mod 20 == 0`,
      );
      await using _loss = await lab.drop({ host: "vm-b", hooks: ["forward priority 10"], packets });
      await lab.expectNoStall();
    });
  });

  describe("a drain without the target's agent", () => {
    it("reports that its connections stall (R20)", async () => {
      await lab.drain(mixed);
      const agent = serviceOf(lab.fixture.lab, "agent-vm-b");
      await killService(lab.fixture.lab, agent, AbortSignal.timeout(10_000));
      await using after = new AsyncDisposableStack();
      after.defer(async () => {
        startService(lab.fixture.lab, agent);
        await until("the agent", 30_000, async () => (await readinessOf(lab.fixture.lab, agent)).kind === "ready");
      });
      await lab.expectReported({ ...points["answers between the hosts"], place: "unlocated" });
    });
  });

  describe("a relay", () => {
    it("reports that its own connections stall (R20)", async () => {
      await lab.drain(mixed, "--steer=source");
      await lab.expectReported({ ...points["answers at the gateway"], place: "unlocated" });
    });
  });
});
