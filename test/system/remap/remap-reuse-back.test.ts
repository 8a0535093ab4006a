/**
 * An address returns to an instance whose connection tracking still has ended connections, and clients have reused their
 * ports at the other instance meanwhile. With `nf_conntrack_tcp_be_liberal`, such an entry accepts any packet of its ports.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf } from "../../../services/lab/lab.ts";
import { killService, startService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { inSoak } from "../../support/variants.ts";
import { forgetFollowed, setEntries } from "../kernel-state.ts";
import { LabFixture, publicAddress, until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";

const count = 20;
const withinMs = 60_000;

const withoutEvents = `table inet without_events {
  chain to_nats {
    type filter hook output priority 0; policy accept;
    tcp dport 4222 reject with tcp reset
  }
}`;

describe.each(["channel", ...inSoak("direct")] as const)(
  "reused ports in remaps to and fro, with return %s",
  { timeout: 180_000 },
  (way) => {
    let fixture: LabFixture;
    let client: Client;
    let remap: string;

    beforeAll(async () => {
      fixture = await LabFixture.start("reback");
      client = fixture.client();
      // The client may reuse a port at once. The entries of reset connections last for the whole test, not for 10 s.
      await fixture.exec("client1", "sysctl", "-qw", "net.ipv4.tcp_max_tw_buckets=0");
      for (const host of ["vm-a", "vm-b"])
        await fixture.exec(host, "sysctl", "-qw", "net.netfilter.nf_conntrack_tcp_timeout_close=120");
    });

    afterAll(async () => {
      await fixture?.[Symbol.asyncDispose]();
    });

    async function moveTo(instance: string): Promise<void> {
      remap = (await fixture.remap(instance, "draining", "--return", way)).id;
    }

    const open = async (group: string, fromPort: number, server: string): Promise<void> => {
      for (const kind of await client.open({ group, kind: "echo", to: publicAddress, count, fromPort }))
        expectWhole(kind, "open", server);
    };

    it("keeps their connections, whether the trackers name them or not (D26)", async () => {
      const cases = (["close", "reset"] as const)
        .flatMap((end) => [true, false].map((isNamed) => ({ end, isNamed })))
        .map((each, index) => ({
          ...each,
          fromPort: 20_000 + index * count,
          group: `${each.end}, named: ${each.isNamed}`,
        }));
      for (const { end, fromPort, group } of cases) {
        await open(`before ${group}`, fromPort, "vm-a");
        await client[end](`before ${group}`);
      }
      await moveTo("vm-b");
      await fixture.follow(remap, ({ phase }) => phase === "completed");
      for (const { fromPort, group } of cases) await open(group, fromPort, "vm-b");
      await moveTo("vm-a");
      for (const { fromPort, isNamed } of cases)
        if (!isNamed) await forgetFollowed(fixture, "vm-a", { fromPort, count, port: ports.echo });
      const answered = await Promise.all(
        cases.map(async ({ group }) => [group, (await client.ping(group))[0]?.messages]),
      );
      for (const { group } of cases) await client.reset(group);
      expect(answered).toEqual(cases.map(({ group }) => [group, count]));
    });

    it("keeps a connection of the target, although the trackers report its ports late as the source's (D9)", async () => {
      const fromPort = 25_000;
      const hosts = ["vm-a", "vm-b"];
      await open("ended", fromPort, "vm-a");
      await open("idle", fromPort + count, "vm-a");
      await moveTo("vm-b");
      for (const host of hosts) await fixture.nft(host, withoutEvents);
      await client.reset("ended");
      const set = await forgetFollowed(fixture, "vm-b", { fromPort, count: 2 * count, port: ports.echo });
      await open("reopened", fromPort, "vm-b");
      // The target's next agent gets all flows that the trackers take for open.
      const agent = serviceOf(fixture.lab, "agent-vm-b");
      await killService(fixture.lab, agent, AbortSignal.timeout(withinMs));
      startService(fixture.lab, agent);
      await until("the report", withinMs, async () => ((await setEntries(fixture, "vm-b")).get(set) ?? 0) >= count);
      const [reopened] = await client.ping("reopened");
      const [idle] = await client.ping("idle");
      for (const host of hosts) await fixture.nft(host, "delete table inet without_events");
      for (const group of ["reopened", "idle"]) await client.reset(group);
      await moveTo("vm-a");
      expect([reopened?.states, idle?.states]).toEqual([{ open: count }, { open: count }]);
    });

    it("keeps connections that reuse their ports all the time (D26)", async () => {
      const stop = new AbortController();
      const rounds = [0, 0, 0, 0];
      const failures: unknown[] = [];
      const reusing = rounds.map(async (_, lane) => {
        for (let round = 0; !stop.signal.aborted; rounds[lane] = ++round) {
          const group = `lane ${lane}, round ${round}`;
          // Each port rests for two rounds, so both instances get to see it.
          const fromPort = 30_000 + 100 * lane + 5 * (round % 3);
          await client.open({ group, kind: "echo", to: publicAddress, count: 5, fromPort });
          for (let message = 0; message < 20; message++) await client.ping(group);
          const [ended] = await (lane % 2 === 0 ? client.close(group) : client.reset(group));
          if (ended?.states.closed !== 5) failures.push(ended);
        }
      });
      for (const instance of ["vm-b", "vm-a", "vm-b", "vm-a"]) {
        await moveTo(instance);
        const before = [...rounds];
        await until("every port to be reused", withinMs, () =>
          rounds.every((done, lane) => done > (before[lane] ?? 0) + 3),
        );
      }
      stop.abort();
      await Promise.all(reusing);
      expect(failures).toEqual([]);
    });
  },
);
