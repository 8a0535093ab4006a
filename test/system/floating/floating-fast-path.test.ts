/** The fast path of a holder, by which packets of its peers' connections skip the normal way. */
import { describe, expect, it } from "vitest";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { fastTable } from "../../../src/host/dataplane/floating/fast-path.ts";
import { addressKey } from "../../../src/host/dataplane/nft/names.ts";
import { inSoak } from "../../support/variants.ts";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const listing = (lan: Lan, host: string) => lan.sh(host, `nft list table ${fastTable} 2>&1 || true`);
const forwarded = (lan: Lan, host: string) => Number(/packets (\d+)/.exec(listing(lan, host))?.[1] ?? 0);
const flowsOf = (lan: Lan, peer: string) => `flows_${addressKey(lan.own(peer) as IpAddress)}`;
const untilOpen = (lan: Lan, host: string, peer: string) =>
  until(`the fast path from ${host} to ${peer}`, withinMs, () => listing(lan, host).includes(flowsOf(lan, peer)));

async function started(family: 4 | 6, hosts?: string[]): Promise<Lan> {
  await using onFailure = new AsyncDisposableStack();
  const lan = onFailure.use(new Lan(family, hosts));
  lan.move("lb1");
  await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  onFailure.move();
  return lan;
}

describe.each([...inSoak(4), 6] as const)(
  "the fast path of a floating IPv%i address",
  { timeout: 180_000 },
  (family) => {
    it("takes each flow to its own peer, and exists only while peers have connections (Z1)", async () => {
      await using lan = await started(family, ["lb1", "lb2", "lb3"]);
      const traffic = new Traffic(lan, { from: ["far"], udp: false });
      await traffic.open("first", "lb1");
      lan.move("lb2");
      await traffic.open("second", "lb2");
      lan.move("lb3");
      for (const peer of ["lb1", "lb2"]) await untilOpen(lan, "lb3", peer);
      const before = forwarded(lan, "lb3");
      await until("forwarded packets", withinMs, () => forwarded(lan, "lb3") > before + 500);
      await traffic.open("third", "lb3");
      for (const group of ["first", "second", "third"]) await traffic.close(group);
      for (const host of lan.hosts)
        await until(`${host} to remove its hooks`, withinMs, () => !listing(lan, host).includes("hook"));
    });

    it("forgets a flow at a SYN and when the peer returns a packet, and leaves fragments alone (Z1, Z2)", async () => {
      await using lan = await started(family);
      const client = lan.client("near");
      const to = lan.address;
      const ask = async (bytes: number) => {
        const script = `const socket = require("node:dgram").createSocket("udp${family}");
socket.on("message", (data) => { console.log(String(data).slice(0, 3)); process.exit(0); });
socket.bind(20000, () => setInterval(() => socket.send("x".repeat(${bytes}), ${ports.datagrams}, "${to}"), 200));`;
        return (await lan.run("near", process.execPath, "-e", script)).stdout.trim();
      };
      expect(await ask(10)).toBe("lb1");
      lan.move("lb2");
      await untilOpen(lan, "lb2", "lb1");
      /** Adds a flow that does not expire. */
      const teach = (protocol: string, port: number) => {
        const key = `${to} . ${lan.own("near")} . ${protocol} . 20000 . ${port}`;
        lan.sh("lb2", `nft add element ${fastTable} ${flowsOf(lan, "lb1")} '{ ${key} }'`);
      };

      teach("tcp", ports.echo);
      await client.open({ group: "new", kind: "echo", to, count: 1, fromPort: 20_000 });
      expect(forwarded(lan, "lb2")).toBe(0);

      teach("tcp", ports.echo);
      for (const kind of await client.ping("new")) expectWhole(kind, "open", "lb2");
      expect(listing(lan, "lb2")).not.toContain("elements");
      const returned = forwarded(lan, "lb2");
      expect(returned).toBeGreaterThan(0);

      teach("udp", ports.datagrams);
      expect(await ask(4_000)).toBe("lb1");
      expect(forwarded(lan, "lb2")).toBe(returned);
      expect(await ask(10)).toBe("lb1");
      expect(forwarded(lan, "lb2")).toBeGreaterThan(returned);
    });
  },
);

describe("the fast path of a floating address", { timeout: 180_000 }, () => {
  it("returns after a flush, and lets a dead peer's clients get resets without the agent (Z4, Z5)", async () => {
    await using lan = await started(4);
    const traffic = new Traffic(lan, { from: ["near"], udp: false });
    await traffic.open("old", "lb1");
    lan.move("lb2");
    await untilOpen(lan, "lb2", "lb1");
    lan.sh("lb2", "nft flush ruleset");
    await until("forwarded packets", withinMs, () => forwarded(lan, "lb2") > 0);
    await lan.kill("agent-lb2", "SIGKILL");
    await traffic.expectProgress();
    lan.sh("switch", "ip link set to-lb1 nomaster");
    await traffic.expectReset("old");
  });
});
