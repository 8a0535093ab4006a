/** A holder of a floating address whose agent does not run. */
import { describe, expect, it, vi } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { Lan } from "../floating/lan.ts";
import { withinMs } from "../floating/site.ts";
import { Traffic } from "../floating/traffic.ts";
import { until } from "../lab-fixture.ts";

// These tests mostly wait. More networks at once would take the processors from other files.
vi.setConfig({ maxConcurrency: 2 });

describe.concurrent("a holder without its agent", { timeout: 180_000 }, () => {
  it.each([4, ...inSoak(6)] as const)(
    "notices over IPv%i that a peer dies and that it returns (Z4, Z5)",
    async (family) => {
      await using lan = new Lan(family);
      lan.move("lb2");
      await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
      const [dying, returning] = [new Traffic(lan, { from: ["near"], udp: false }), lan.client("far")];
      await dying.open("old", "lb2");
      await returning.open({ group: "idle", kind: "echo", to: lan.address, count: 10 });
      for (const host of lan.hosts) await lan.kill(`agent-${host}`, "SIGKILL");
      await until(
        "the last reports to expire",
        withinMs,
        async () => (await lan.listed("lb1")).peers[0]?.role === "busy",
      );
      lan.move("lb1");
      await dying.expectProgress();

      lan.sh("switch", "ip link set to-lb2 nomaster");
      await dying.expectReset("old");
      const fresh = new Traffic(lan);
      await fresh.open("new", "lb1");

      lan.sh("switch", "ip link set to-lb2 master br0");
      const unanswered = () => lan.sh("lb1", "nft list sets").match(/set unanswered_[^}]*/)?.[0];
      expect(unanswered()).toContain(lan.address);
      await fresh.open("newer", "lb1");
      await until("lb1 to hear from lb2", withinMs, () => unanswered()?.includes(lan.address) === false);
      expect(await returning.ping("idle")).toMatchObject([{ states: { open: 10 }, servers: { lb2: 10 } }]);
    },
  );

  it.each([...inSoak(4), 6] as const)(
    "asks an IPv%i peer again if the last probe before a pause was lost (Z4)",
    async (family) => {
      await using lan = new Lan(family);
      lan.move("lb2");
      await Promise.all([lan.install(), lan.serve("lb2", { bound: true })]);
      const client = lan.client("near");
      await client.open({ group: "idle", kind: "echo", to: lan.address, count: 10 });
      const has = (set: string) => new RegExp(`set ${set}_[^}]*elements`).test(lan.sh("lb1", "nft list sets"));
      for (const host of lan.hosts) await lan.kill(`agent-${host}`, "SIGKILL");
      await until("the last reports to expire", withinMs, () => !has("(asking|answering|idle)"));
      lan.move("lb1");

      lan.sh(
        "lb2",
        "nft 'table inet t { chain c { type filter hook prerouting priority raw; udp dport 5999 drop; }; }'",
      );
      lan.sh("near", `bash -c 'echo >/dev/udp/${lan.address}/5999'`);
      await until("the wait for the answer to end", withinMs, () => has("unanswered") && !has("awaited"));
      expect(await client.ping("idle")).toMatchObject([{ states: { open: 10 }, servers: { lb2: 10 } }]);
    },
  );
});
