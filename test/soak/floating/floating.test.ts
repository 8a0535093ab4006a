/** Floating addresses with many connections. */
import { describe, expect, it } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { expectWhole } from "../../system/live-remap.ts";

describe("floating addresses", { timeout: 600_000 }, () => {
  it("keep 10,000 connections with traffic through ten moves, while clients reuse their ports (Z1)", async () => {
    await using lan = new Lan(4);
    lan.move("lb1");
    for (const host of lan.hosts) lan.firewall(host);
    await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
    const [client, reusing] = [lan.client("far"), lan.client("near")];
    const common = { kind: "echo", to: lan.address } as const;
    for (let batch = 0; batch < 10; batch++) await client.open({ ...common, group: "many", count: 1_000 });
    for (let move = 0; move < 10; move++) {
      const [from, to] = move % 2 === 0 ? (["lb1", "lb2"] as const) : (["lb2", "lb1"] as const);
      await reusing.open({ ...common, group: `reused ${move}`, count: 100, fromPort: 20_000 });
      const exchange = client.ping("many");
      lan.move(to);
      await exchange;
      for (const kind of await client.ping("many")) expectWhole(kind, "open", "lb1");
      for (const kind of await reusing.ping(`reused ${move}`)) expectWhole(kind, "open", from);
      await reusing.reset(`reused ${move}`);
    }
    expect(await client.close("many")).toMatchObject([{ count: 10_000, states: { closed: 10_000 } }]);
  });
});
