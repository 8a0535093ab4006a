/** UDP flows of both families during and after a remap. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf } from "../../../../../services/lab/lab.ts";
import { pauseService, readinessOf, resumeService } from "../../../../../services/lab/services.ts";
import type { Client } from "../../../../../services/lab/traffic/driver.ts";
import { type DatagramsCommand, ports } from "../../../../../services/lab/traffic/protocol.ts";
import { ip } from "../../../../support/flows.ts";
import { DualLab, eventually, families, instances, soon } from "../../../dual-lab.ts";
import { addressesOf } from "../../../lab-fixture.ts";

type Family = (typeof families)[number];

const intervalMs = 50;
const forget = join(import.meta.dirname, "../../../forget-connections.ts");
/** Ports of further servers. */
const portOf = {
  hanging: 9_001,
  exiting: 9_002,
  logging: 9_003,
  moving: 9_004,
  sourceOnly: 9_005,
  untracked: 9_006,
  exited: 9_007,
} as const;
/** WireGuard's port, which lies in the kernel's range for clients. */
const highPort = 51_820;

describe("UDP flows", () => {
  let lab: DualLab;
  let client: Client;

  const begin = (family: Family, group: string, options: Partial<DatagramsCommand>, from = client) =>
    from.datagrams({
      group: `${group} ${family}`,
      to: addressesOf[family].publicAddress,
      count: 1,
      intervalMs,
      ...options,
    });
  const seen = (family: Family, group: string, from = client) => from.collect(`${group} ${family}`, { end: false });
  const end = (family: Family, group: string, from = client) => from.collect(`${group} ${family}`, { end: true });
  const expectServers = (family: Family, group: string, servers: Record<string, number>, from = client) =>
    eventually(async () => (await seen(family, group, from)).servers, servers);

  beforeAll(async () => {
    // These ports have silent flows, which an agent that tracks on demand knows only if it is told the ports.
    lab = await DualLab.start("udp", {}, { BATON_CONNTRACK_PORTS: `udp/${highPort},udp/${ports.datagrams}` });
    client = lab.fixture.client();
    for (const host of instances) {
      for (const port of [portOf.hanging, portOf.exiting, portOf.moving, portOf.untracked, highPort])
        await lab.peers[host].call("serve", port, host);
      await lab.peers[host].call("serve", portOf.logging);
    }
    await lab.peers["vm-a"].call("serve", portOf.sourceOnly, "vm-a");
  });

  afterAll(() => lab?.[Symbol.asyncDispose]());

  describe("in a remap with a short idle time", () => {
    const tunnelPort = 20_001;
    const tunnels = { ipv4: -1, ipv6: -1 };
    let inside: Client;

    beforeAll(async () => {
      inside = lab.fixture.client("vm-b");
      const exempt = (hook: string, port: string) =>
        `chain ${hook} { type filter hook ${hook} priority raw; udp ${port} ${portOf.untracked} notrack; };`;
      await lab.fixture.nft(
        "vm-a",
        `table inet exempt { ${exempt("prerouting", "dport")} ${exempt("output", "sport")} }`,
      );
      for (const family of families) {
        await begin(family, "old", { count: 50 });
        await begin(family, "hairpin", {}, inside);
        for (const group of ["hanging", "logging", "moving", "untracked"] as const)
          await begin(family, group, { port: portOf[group] });
        await expectServers(family, "old", { "vm-a": 50 });
        await expectServers(family, "hairpin", { "vm-a": 1 }, inside);
        const { clientAddress, publicAddress } = addressesOf[family];
        tunnels[family] = await lab.peers.client1.call(
          "associate",
          [clientAddress, tunnelPort],
          [publicAddress, highPort],
        );
        await lab.peers.client1.call("send", tunnels[family], "hello");
        await eventually(() => lab.peers.client1.call("receive", tunnels[family]), "vm-a hello");
      }
      // With tracking on demand, no rule sees the exempt packets before the remap.
      for (const family of process.env["BATON_TRACKING"] === "on-demand" ? [] : families) {
        const preview = () =>
          lab.fixture.baton("remap", addressesOf[family].publicAddress, "--to", "vm-b", "--dry-run");
        const expected = [expect.objectContaining({ untrackedPorts: [`udp/${portOf.untracked}`] })];
        await eventually(async () => (await preview()).json, expected);
      }
      for (const family of families) await begin(family, "during", { count: 75, apartMs: 30 });
      await lab.remap("vm-b", "--udp-idle", "2s", "--udp", `move:${portOf.moving},move:${highPort}`);
      await lab.peers["vm-a"].call("mute", portOf.hanging);
    });

    describe.each(families)("over %s", (family) => {
      const { publicAddress, clientAddress, privateOf } = addressesOf[family];

      it("begin at the target, whose server answers all of 1,500 datagrams from the address that was asked (U5)", async () => {
        await begin(family, "new", { count: 50, intervalMs: 20 });
        await expect.poll(async () => (await seen(family, "new")).sent, soon).toBeGreaterThan(1_500);
        expect(await end(family, "new")).toMatchObject({ lostAtMs: [], foreign: 0, servers: { "vm-b": 50 } });
      });

      it("are listed with their owner, unless nobody has answered", async () => {
        const { json } = await lab.fixture.baton("flows", publicAddress, "--peer", clientAddress);
        const flows = json.flat() as { protocol: string; owner: string; port: number }[];
        expect(
          flows.filter(({ protocol, owner }) => protocol === "udp" && owner === "vm-a").length,
        ).toBeGreaterThanOrEqual(50);
        expect(flows.filter(({ port }) => port === portOf.logging)).toEqual([]);
      });

      it("get every answer, each flow from one server, if they began around the switch", async () => {
        const { lostAtMs, servers } = await end(family, "during");
        expect({ lostAtMs, mixed: Object.keys(servers).filter((names) => names.includes(",")) }).toEqual({
          lostAtMs: [],
          mixed: [],
        });
      });

      it("go to the target if nobody answers them (U2)", async () => {
        const received = (host: "vm-a" | "vm-b") => lab.peers[host].call("received", portOf.logging, clientAddress);
        const before = await received("vm-a");
        await expect.poll(() => received("vm-b"), soon).toBeGreaterThan((await received("vm-b")) + 3);
        expect(before).toBeGreaterThan(0);
        expect(await received("vm-a")).toBe(before);
      });

      it("go to the target without a loss if their port moves (U6)", async () => {
        expect(await end(family, "moving")).toMatchObject({ lostAtMs: [], servers: { "vm-a, vm-b": 1 } });
      });

      it("begin at the source if only that has the port (U4)", async () => {
        await begin(family, "media", { port: portOf.sourceOnly });
        await expectServers(family, "media", { "vm-a": 1 });
        expect(await end(family, "media")).toMatchObject({ lostAtMs: [] });
      });

      it("end when the source is silent, although the client goes on sending (U3)", async () => {
        await expectServers(family, "hanging", { "vm-a, vm-b": 1 });
      });

      it("keep the port of a server that sends after their end, also in the range of clients", async () => {
        const listed = async () =>
          (await lab.fixture.baton("flows", publicAddress, "--peer", clientAddress)).json.flat();
        await expect.poll(listed, soon).not.toContainEqual(expect.objectContaining({ port: highPort }));
        // The ports are also known again after another program has damaged the table.
        const sets = (await lab.fixture.nft("vm-a", "list sets inet")).match(/udp_served_p\d+/g) ?? [];
        const damage = [...sets.map((set) => `flush set inet baton ${set}`), "add chain inet baton stranger"];
        await lab.fixture.nft("vm-a", damage.join("; "));
        // The drain of the other family may end meanwhile, and its set with it.
        const served = async () => (await lab.fixture.nft("vm-a", "list sets inet")).match(/udp_served_p\d+ \{[^}]*/g);
        await expect.poll(async () => (await served())?.every((set) => set.includes(`${highPort}`)), soon).toBe(true);
        await lab.peers["vm-a"].call("tell", highPort, [clientAddress, tunnelPort], "keepalive");
        await eventually(() => lab.peers.client1.call("receive", tunnels[family]), "keepalive");
      });

      it("stay although another program deletes their tracking entries, again and again (U8)", async () => {
        for (let round = 0; round < 3; round++) {
          const { sent } = await seen(family, "old");
          for (const host of instances) await lab.fixture.exec(host, process.execPath, forget, privateOf[host], "udp");
          await expect.poll(async () => (await seen(family, "old")).sent, soon).toBeGreaterThan(sent + 500);
        }
        await expectServers(family, "old", { "vm-a": 50 });
      });

      it("stay, and are listed, if their server is exempt from connection tracking (U8)", async () => {
        const { json } = await lab.fixture.baton("flows", publicAddress, "--peer", clientAddress);
        expect(json.flat()).toContainEqual(expect.objectContaining({ port: portOf.untracked, owner: "vm-a" }));
        expect(await end(family, "untracked")).toMatchObject({ lostAtMs: [], servers: { "vm-a": 1 } });
      });

      /** The target gets a flow. Then the source gets a socket with the same ends. */
      async function clash(port: number, peerPort: number) {
        const { client1: peer, "vm-a": source, "vm-b": target } = lab.peers;
        const seenPort = () => peer.call("lastPort", peerPort);
        await target.call("serve", port, "vm-b");
        await peer.call("serve", peerPort);
        await peer.call("tell", peerPort, [publicAddress, port], "hello");
        await eventually(seenPort, port);
        const socket = await source.call("associate", [privateOf["vm-a"], port], [clientAddress, peerPort]);
        const ask = async () => {
          await source.call("send", socket, "question");
          return await seenPort();
        };
        const expectAnswers = async () => {
          await peer.call("tell", peerPort, [publicAddress, await seenPort()], "answer");
          await eventually(() => source.call("receive", socket), "answer");
          await peer.call("tell", peerPort, [publicAddress, port], "again");
          await eventually(() => target.call("received", port, clientAddress), 2);
        };
        return { ask, expectAnswers };
      }

      it("give the source another port if the target has a flow with the same ends (D28)", async () => {
        const { ask, expectAnswers } = await (family === "ipv4" ? clash(45_004, 9_104) : clash(45_006, 9_106));
        await expect.poll(ask, soon).toBeLessThan(32_768);
        await expectAnswers();
      });

      it("keep that port if the source's agent reads a refusal late (D28)", async () => {
        const [port, peerPort] = family === "ipv4" ? [45_014, 9_114] : [45_016, 9_116];
        const { ask, expectAnswers } = await clash(port, peerPort);
        const [{ lab: open }, agent] = [lab.fixture, serviceOf(lab.fixture.lab, "agent-vm-a")];
        {
          await pauseService(open, agent, AbortSignal.timeout(soon.timeout));
          using _paused = { [Symbol.dispose]: () => resumeService(open, agent) };
          // The target's kernel limits the rate of its refusals.
          await expect
            .poll(() => ask().then(() => lab.fixture.nft("vm-a", "list sets inet")), soon)
            .toMatch(new RegExp(`set clashing[^}]* ${port} `));
          // The agent does this for the refusal of an earlier datagram.
          await lab.fixture.exec("vm-a", process.execPath, forget, privateOf["vm-a"], "udp");
          await expect.poll(ask, soon).toBeLessThan(32_768);
        }
        // The agent reads the waiting refusal before it answers.
        await readinessOf(open, agent);
        await expectAnswers();
      });

      it("stay at the source without losing a datagram, also those of another instance (U1, G6)", async () => {
        expect(await end(family, "old")).toMatchObject({ lostAtMs: [], foreign: 0, servers: { "vm-a": 50 } });
        expect(await end(family, "hairpin", inside)).toMatchObject({
          lostAtMs: [],
          foreign: 0,
          servers: { "vm-a": 1 },
        });
      });
    });

    it("let the drain end after the last of them", async () => {
      for (const remap of await lab.completed())
        expect(remap).toMatchObject({ outcome: "completed", flows: { remaining: 0, cut: 0, lost: 0 } });
    });
  });

  describe("in a remap with the default idle time", () => {
    const peerPort = 20_000;
    const sockets = { ipv4: -1, ipv6: -1 };

    async function expectEcho(family: Family, bytes: number): Promise<void> {
      const text = "0123456789".repeat(bytes / 10);
      await lab.peers.client1.call("send", sockets[family], text);
      await eventually(() => lab.peers.client1.call("receive", sockets[family]), `vm-b ${text}`);
    }

    beforeAll(async () => {
      await lab.peers["vm-b"].call("serve", portOf.exited, "vm-b");
      for (const family of families) {
        const { clientAddress, publicAddress } = addressesOf[family];
        await begin(family, "exited", { port: portOf.exited, intervalMs: 600_000 });
        await expectServers(family, "exited", { "vm-b": 1 });
        sockets[family] = await lab.peers.client1.call(
          "associate",
          [clientAddress, peerPort],
          [publicAddress, ports.datagrams],
        );
        await expectEcho(family, 5_000);
        await begin(family, "exiting", { port: portOf.exiting });
        await begin(family, "endless", {});
        await expectServers(family, "endless", { "vm-b": 1 });
      }
      await lab.peers["vm-b"].call("stop", portOf.exited);
      await lab.remap("vm-a");
      await lab.peers["vm-b"].call("stop", portOf.exiting);
    });

    describe.each(families)("over %s", (family) => {
      it("are found by a look-up, unlike a TCP connection with the same ports", async () => {
        const { publicAddress, clientAddress } = addressesOf[family];
        const ends = { address: ip(publicAddress), port: ports.datagrams, peer: ip(clientAddress), peerPort };
        const answers = await lab.peers["vm-a"].call("lookUp", "10.77.0.31:7410", [
          { ...ends, protocol: "udp" },
          { ...ends, protocol: "tcp" },
        ]);
        expect(answers).toMatchObject([{ kind: "owned", flow: { owner: "vm-b" } }, { kind: "absent" }]);
      });

      it("carry datagrams that need fragments", () => expectEcho(family, 5_000));

      it("end when the source's server has exited (U3)", () => expectServers(family, "exiting", { "vm-b, vm-a": 1 }));

      it("end at once if the server exited before the remap, although their client is quiet (U3)", async () => {
        const { publicAddress, clientAddress } = addressesOf[family];
        const listed = async () =>
          (await lab.fixture.baton("flows", publicAddress, "--peer", clientAddress)).json.flat();
        // The flow's tracking entry lasts 30 s.
        await expect
          .poll(listed, { timeout: 15_000 })
          .not.toContainEqual(expect.objectContaining({ port: portOf.exited }));
      });

      it("let the source discover a smaller MTU (D17)", async () => {
        await lab.fixture.exec(
          "gw1",
          "ip",
          "route",
          "add",
          addressesOf[family].clientAddress,
          "dev",
          "eth0",
          "mtu",
          "lock",
          "1280",
        );
        const text = "x".repeat(1_400);
        const ask = async () => {
          await lab.peers.client1.call("send", sockets[family], text);
          return await lab.peers.client1.call("receive", sockets[family]);
        };
        await eventually(ask, `vm-b ${text}`);
      });
    });

    it("go to the target when the drain is cut (U3)", async () => {
      for (const family of families) await expectServers(family, "endless", { "vm-b": 1 });
      await Promise.all(lab.remaps.map((id) => lab.fixture.baton("remaps", "cut", id, "--yes")));
      for (const remap of await lab.completed()) expect(remap.outcome).toBe("cut");
      for (const family of families) await expectServers(family, "endless", { "vm-b, vm-a": 1 });
    });
  });

  it("go to the target at the deadline, and count as cut (U3)", async () => {
    for (const family of families) {
      await begin(family, "late", {});
      await expectServers(family, "late", { "vm-a": 1 });
    }
    await lab.remap("vm-b", "--deadline", "1s", "--on-deadline", "cut");
    for (const { outcome, flows } of await lab.completed()) {
      expect(outcome).toBe("cut");
      expect(flows.cut).toBeGreaterThan(0);
    }
    for (const family of families) await expectServers(family, "late", { "vm-a, vm-b": 1 });
  });
});
