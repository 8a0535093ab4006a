/** Ports that clients reuse after the switch (decision rules 3 and 4; SPEC D5). */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { readCardWatch, startCardWatch } from "../../../../services/lab/demo/watch.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { ports } from "../../../../services/lab/traffic/protocol.ts";
import { none } from "../../../support/none.ts";
import { inSoak } from "../../../support/variants.ts";
import { forgetFollowed } from "../../kernel-state.ts";
import { LabFixture, publicAddress, until } from "../../lab-fixture.ts";

const count = 10;
/** A client repeats its SYN a second after the owner has answered it for the old connection. */
const retryMs = 8_000;
/** The owner looks for superseded connections every 2 s. */
const endMs = 15_000;

describe.each(["channel", ...inSoak("direct")] as const)(
  "a port that is reused after the switch, with return %s",
  (way) => {
    let fixture: LabFixture;
    let client: Client;

    beforeAll(async () => {
      fixture = await LabFixture.start("reuse");
      client = fixture.client();
      // Lets a client reuse a port a second after it closed the connection.
      await fixture.exec("client1", "sysctl", "-qw", "net.ipv4.tcp_tw_reuse=1");
      await client.open({ group: "polite", kind: "echo", to: publicAddress, count, fromPort: 61_000 });
      await client.open({ group: "vanished", kind: "echo", to: publicAddress, count, fromPort: 62_000 });
      await client.open({ group: "kept", kind: "push", to: publicAddress, count, intervalMs: 20 });
      await client.open({ group: "unknown", kind: "echo", to: publicAddress, count, fromPort: 63_000 });
      await fixture.remap("vm-b", "draining", "--return", way);
    });

    afterAll(async () => {
      await fixture?.[Symbol.asyncDispose]();
    });

    it("leads to the target if the old connection was closed normally", async () => {
      await client.close("polite");
      let round = 0;
      await until("the ports to be usable again", retryMs, async () => {
        const group = `polite-again-${round++}`;
        const options = { fromPort: 61_000, timeoutMs: retryMs };
        const kinds = await client.open({ group, kind: "echo", to: publicAddress, count, ...options });
        const all = kinds[0]?.servers["vm-b"] === count;
        if (!all) await client.reset(group);
        return all;
      });
    });

    it("leads to the target after the owner has ended the old connection, if the client had dropped it silently", async () => {
      await vanish("vanished");
      const options = { fromPort: 62_000, timeoutMs: retryMs };
      const [again] = await client.open({ group: "again", kind: "echo", to: publicAddress, count, ...options });
      expect(again).toMatchObject({ states: { open: count }, servers: { "vm-b": count }, failures: none });
      expect((await client.ping("again"))[0]).toMatchObject({ messages: count, failures: none });
    });

    it("leads to the target if the target did not know the old connection, which the owner ends without a packet to the client", async () => {
      await forgetFollowed(fixture, "vm-b", { fromPort: 63_000, count, port: ports.echo });
      await vanish("unknown");
      await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
      const options = { fromPort: 63_000, timeoutMs: retryMs };
      const [again] = await client.open({ group: "taken", kind: "echo", to: publicAddress, count, ...options });
      expect(again).toMatchObject({ states: { open: count }, servers: { "vm-b": count }, failures: none });
      const peers = `( dport >= :63000 and dport < :${63_000 + count} )`;
      await until("the owner to end the superseded connections", endMs, async () => {
        return (await fixture.exec("vm-a", "ss", "-Htn", "state", "established", peers)).trim() === "";
      });
      expect((await client.ping("taken"))[0]).toMatchObject({ messages: count, failures: none });
      expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
    });

    it("affects no other connection", async () => {
      const [kept] = (await client.report({ group: "kept" })).kinds;
      expect(kept).toMatchObject({ states: { open: count }, servers: { "vm-a": count }, failures: none });
    });

    /** Removes the clients' connections without informing the servers. */
    async function vanish(group: string): Promise<void> {
      const dropResets =
        "table inet vanish { chain out { type filter hook output priority 0; tcp flags & rst == rst drop; }; }";
      await fixture.nft("client1", dropResets);
      await client.reset(group);
      await fixture.nft("client1", "delete table inet vanish");
    }
  },
);
