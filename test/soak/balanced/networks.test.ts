/** Many announcers, and nodes without IPv4. */
import { describe, expect, it } from "vitest";
import { all, balanced, handed, Site, until } from "../../system/balanced/site.ts";

describe("the connections of a Service", () => {
  it("survive every rehash among eight announcers; with nine, baton hands nothing on and says so", async () => {
    await using site = new Site();
    await site.start();
    const ninth = await site.addNode();
    for (const segment of [1, 1, 1, 1, 3, 3, 3, 3] as const) await site.addNode(segment);
    const eight = site.nodes.slice(1);
    await site.startAgents();
    for (const node of eight) {
      site.announce(node);
      expect(await site.client.call("open", node.name, balanced, 3)).toEqual(all(3));
    }
    for (const node of site.nodes) await site.knows(node, node === ninth ? 8 : 7);
    for (const announcers of [eight, eight.slice(1), eight.slice(2, 5), [ninth]]) {
      site.announce(...announcers);
      for (const { name } of eight) expect(await site.client.call("echo", name)).toEqual(all(3));
    }
    expect(await site.client.call("open", "ninth", balanced, 3)).toEqual(all(3));
    await until("the event", async () => (await site.events("TooManyAnnouncers")).length > 0);
    await site.knows(ninth, 0);
    const before = handed(ninth);
    expect(await site.client.call("open", "more", balanced, 3)).toEqual(all(3));
    expect(handed(ninth)).toBe(before);
  });

  it("survive a move between nodes that have only IPv6, whose tunnel sends no fragments", async () => {
    await using site = new Site();
    await site.start();
    const [first, second] = [await site.addNode(1, true), await site.addNode(3, true)];
    await site.startAgents();
    site.announce(first);
    expect(await site.client.call("open", "old", balanced, 3)).toEqual(all(3));
    await site.knows(second, 1);
    site.announce(second);
    expect(await site.client.call("open", "new", balanced, 3, { bytes: 1_450 })).toEqual(all(3));
    expect(await site.client.call("echo", "old")).toEqual(all(3));
    expect(await site.client.call("echo", "old", { protocols: ["tcp"], bytes: 100_000 })).toEqual({ "tcp ok": 6 });
  });
});
