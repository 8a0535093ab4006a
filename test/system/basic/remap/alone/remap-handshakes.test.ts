/** Handshakes that are incomplete at the flip (SPEC D1, decision rules 2 and 4). */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { readCardWatch, startCardWatch } from "../../../../../services/lab/demo/watch.ts";
import { serviceOf } from "../../../../../services/lab/lab.ts";
import { pauseService, resumeService } from "../../../../../services/lab/services.ts";
import type { Client } from "../../../../../services/lab/traffic/driver.ts";
import { none } from "../../../../support/none.ts";
import { inSoak } from "../../../../support/variants.ts";
import { counted, setEntries } from "../../../kernel-state.ts";
import { LabFixture, publicAddress, until } from "../../../lab-fixture.ts";

const waves = 8;
const perWave = 10;
/** Above the ports that the kernel chooses, of which another connection of the test may have any. */
const firstPort = 61_000;
const lateFirstPort = 65_000;
/** The pauses between the packets of a handshake double, so a slow remap prolongs the wait for the next one. */
const handshakeMs = 130_000;

/** For the receiver of the answers. A kernel forgets a handshake if its own firewall refuses a repeated answer. */
const dropAnswers = `table inet straddle {
  chain answers {
    type filter hook prerouting priority -500; policy accept;
    tcp dport >= ${firstPort} tcp flags & (syn | ack) == (syn | ack) counter drop
  }
}`;

describe.each(["channel", ...inSoak("direct")] as const)(
  "handshakes that are incomplete at the flip, with return %s",
  (way) => {
    let fixture: LabFixture;
    let client: Client;

    beforeAll(async () => {
      fixture = await LabFixture.start("handshakes");
      client = fixture.client();
      // No handshake gives up. Since Linux 6.5, the client can repeat its SYNs every second.
      await fixture.exec(
        "client1",
        "sysctl",
        "-qew",
        "net.ipv4.tcp_syn_retries=20",
        "net.ipv4.tcp_syn_linear_timeouts=100",
      );
      for (const host of ["vm-a", "vm-b"]) await fixture.exec(host, "sysctl", "-qw", "net.ipv4.tcp_synack_retries=20");
    });

    afterAll(async () => {
      await fixture?.[Symbol.asyncDispose]();
    });

    it("are all completed by one server each, and none is reset", async () => {
      const old = await client.open({ group: "old", kind: "push", to: publicAddress, count: 5, intervalMs: 20 });
      expect(old[0]?.states).toEqual({ open: 5 });
      await fixture.nft("client1", dropAnswers);
      let opened = 0;
      const openWave = async () => {
        const options = { fromPort: firstPort + opened++ * perWave, timeoutMs: handshakeMs, eager: true } as const;
        await client.open({ group: "caught", kind: "echo", to: publicAddress, count: perWave, ...options });
        await fixture.exec("client1", "ss", "-Htn", "state", "syn-sent");
      };
      // One wave comes before the remap and one after the switch, however fast that is.
      await openWave();
      const remap = await fixture.remap("vm-b", "no", "--return", way);
      const flipped = fixture.follow(remap.id, (now) => now.phaseAt["draining"] !== undefined);
      let over = false;
      void flipped.then(() => {
        over = true;
      });
      while (opened < waves || !over) await openWave();
      await flipped;
      await openWave();
      await fixture.nft("client1", "delete table inet straddle");
      await until("all handshakes to complete", handshakeMs, async () => {
        const [kind] = (await client.report({ group: "caught" })).kinds;
        return (kind?.states.connecting ?? 0) === 0;
      });
      const [caught] = await client.ping("caught");
      expect(caught).toMatchObject({ states: { open: caught?.count }, failures: none });
      // Both servers must have completed some of them, otherwise the test proves nothing.
      expect(caught?.count).toBeGreaterThanOrEqual(40);
      expect(Object.keys(caught?.servers ?? {}).sort()).toEqual(["vm-a", "vm-b"]);
      await client.close("caught");
      await client.close("old");
    });

    it("belong to the target alone if it accepted them before it knew that the source had answered", async () => {
      const [group, kind, to, count] = ["both", "echo", publicAddress, perWave] as const;
      await fixture.nft("client1", dropAnswers);
      await client.open({ group, kind, to, count, fromPort: lateFirstPort, timeoutMs: handshakeMs, eager: true });
      await fixture.remap("vm-a", "draining", "--return", way);
      // The kernels alone must handle this. The source's agent would end its handshakes because they are superseded.
      const agent = serviceOf(fixture.lab, "agent-vm-b");
      await pauseService(fixture.lab, agent, AbortSignal.timeout(handshakeMs));
      // Removes the source's handshakes from the target's set until the SYNs have arrived, as if the trackers reported
      // them late.
      const named = async (what: string) =>
        [...(await setEntries(fixture, "vm-a"))].find(([name]) => name.startsWith(what));
      const [half] = (await named("half_")) ?? [];
      // The target would learn a handshake again from each answer that the source repeats.
      await fixture.nft("vm-a", dropAnswers);
      await until("the target to accept all SYNs", handshakeMs, async () => {
        await fixture.nft("vm-a", `flush set inet baton ${half}`);
        return (await named("own_syn_"))?.[1] === count;
      });
      await fixture.nft("vm-a", "delete table inet straddle");
      await until("the target to refuse an answer of the source", handshakeMs, async () => {
        return (await counted(fixture, "vm-a", "refused")).packets > 0;
      });
      await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
      await fixture.nft("client1", "delete table inet straddle");
      await until("all handshakes to complete", handshakeMs, async () => {
        const [now] = (await client.report({ group })).kinds;
        return (now?.states.connecting ?? 0) === 0;
      });
      const [all] = await client.ping(group);
      expect(all).toMatchObject({ states: { open: count }, servers: { "vm-a": count }, failures: none });
      resumeService(fixture.lab, agent);
      expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
    });
  },
);
