/** Nodes whose agents change between version 0.4.0 and this one, under live connections. */
import { expect, it } from "vitest";
import { unpackCheckout } from "../../support/checkout.ts";
import { all, balanced, Site } from "../../system/balanced/site.ts";

it("a node keeps connections with one of version 0.4.0, through an upgrade and back (Q1)", async () => {
  using released = await unpackCheckout("8daa5462");
  await using site = new Site();
  await site.start();
  const [old, other] = [await site.addNode(1, false, released.root), await site.addNode(1, false, released.root)];
  const upgraded = { ...old, agent: await site.process(old, {}) };
  await site.startAgents([other]);
  const groups: string[] = [];
  for (const node of [old, upgraded, old]) {
    await site.startAgents([node]);
    for (const [from, to] of [
      [node, other],
      [other, node],
    ] as const) {
      const group = `group ${groups.length}`;
      groups.push(group);
      site.announce(from);
      expect(await site.client.call("open", group, balanced, 2)).toEqual(all(2));
      await site.knows(to, 1);
      site.announce(to);
      for (const each of groups) expect(await site.client.call("echo", each)).toEqual(all(2));
    }
    await node.agent.end("SIGTERM");
  }
});
