/** An agent's kernel code with several addresses that share their sets. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { drainState, hostAddress, ownOf, type Phase } from "../../support/drain-states.ts";
import { Actor } from "./actor.ts";
import type { AgentKernelCalls } from "./agent-kernel.script.ts";
import { Namespace } from "./namespace.ts";

const stateOf = (...phases: Phase[]) => drainState("on a LAN", phases);
const draining = stateOf("draining", "draining", "draining");
const [first, second] = [ownOf("on a LAN", 1), ownOf("on a LAN", 2)];

let resources: AsyncDisposableStack;
let host: Namespace;
let directory: string;

beforeEach(() => {
  resources = new AsyncDisposableStack();
  host = resources.use(new Namespace("shs-a"));
  host.connect("eth0", `${hostAddress}/24`, resources.use(new Namespace("shs-b")), "eth0", "10.77.0.1/24");
  directory = resources.adopt(mkdtempSync(join(tmpdir(), "baton-t-shs-")), (path) => rmSync(path, { recursive: true }));
});
afterEach(() => resources.disposeAsync());

async function start(): Promise<Actor<AgentKernelCalls>> {
  const agent = resources.use(await Actor.start<AgentKernelCalls>(host, "agent-kernel.script.ts"));
  await agent.call("open", join(directory, "sysctls.json"));
  return agent;
}

const nft = (command: string): string => host.exec("nft", command);

/** The listing of the first set or map whose name matches, and that name. */
function found(pattern: string, family = "inet"): { readonly name: string; readonly text: string } {
  const [text = "", name = ""] =
    new RegExp(`(?:set|map) (${pattern}) \\{[^}]*`).exec(nft(`list table ${family} baton`)) ?? [];
  return { name, text };
}

const pooled = (kind: string, family?: string) => found(`${kind}_p\\d+`, family);

test("each address keeps its own flows and counts over a restart, and one that returns meets none of them (D6)", async () => {
  const before = await start();
  await before.call("apply", draining, 1);
  for (const link of [1, 2, 3]) await before.call("follow", "open", 1_000 * link, 2, link);
  await before.call("follow", "closed", 2_000, 1, 2);
  const counter = `inet baton ${pooled("followed_packets").name}`;
  nft(`delete element ${counter} { ${second} }; add element ${counter} { ${second} counter packets 7 bytes 700 }`);
  await before[Symbol.asyncDispose]();

  const agent = await start();
  await agent.call("apply", draining, 2);
  expect(await agent.call("entries", [1, 2, 3])).toEqual([[1_000, 1_001], [2_001], [3_000, 3_001]]);
  expect([
    await agent.call("packets", "followed_packets_1"),
    await agent.call("packets", "followed_packets_2"),
  ]).toEqual([0, 7]);
  expect(await agent.call("hasInherited", 2)).toBe(true);

  await agent.call("apply", stateOf("draining", "absent", "draining"), 3);
  await agent.call("apply", draining, 4);
  expect(await agent.call("entries", [1, 2, 3])).toEqual([[1_000, 1_001], [], [3_000, 3_001]]);
  expect([await agent.call("packets", "followed_packets_2"), await agent.call("hasInherited", 2)]).toEqual([0, false]);
});

test("a listing that several addresses share shows the changes since it was taken", async () => {
  const agent = await start();
  await agent.call("apply", draining, 1);
  for (const link of [1, 2]) await agent.call("follow", "open", 1_000 * link, 1, link);
  expect(await agent.call("entries", [1])).toEqual([[1_000]]);
  await agent.call("follow", "open", 2_001, 1, 2);
  await agent.call("follow", "closed", 2_000, 1, 2);
  expect(await agent.call("entries", [2])).toEqual([[2_001]]);
});

test("an element that another program removes from a map comes back, and the flows stay", async () => {
  const agent = await start();
  await agent.call("apply", draining, 1);
  await agent.call("follow", "open", 1_000, 1, 1);
  // The watch lists the rules only after some quiet checks. Until then it can't judge a foreign transaction.
  nft("add table inet other; delete table inet other");
  expect(await agent.call("restore", draining)).toBe("doubtful");
  await expect
    .poll(async () => {
      for (let check = 0; check < 20; check++) await agent.call("restore", draining);
      nft("add table inet other; delete table inet other");
      return await agent.call("restore", draining);
    })
    .toBe("complete");
  const map = /map (by_\w+) \{[^}]*ipv4_addr : verdict[^}]*/.exec(nft("list table inet baton"))?.[1] ?? "";
  nft(`delete element inet baton ${map} { ${second} }`);
  await expect.poll(() => agent.call("restore", draining), { timeout: 10_000 }).toBe("damaged");
  expect(found(map).text).toContain(second);
  // An agent that can't read its counters ends, unless its next comparison finds the damage.
  nft(`flush set inet baton ${pooled("followed_packets").name}`);
  await expect(agent.call("packets", "followed_packets_1")).rejects.toThrow("counters of baton are missing");
  expect([await agent.call("restore", draining), await agent.call("packets", "followed_packets_1")]).toEqual([
    "damaged",
    0,
  ]);
  expect(await agent.call("entries", [1])).toEqual([[1_000]]);
});

test("the sets and counters of version 0.7.0 move into the shared ones, with their remaining times", async () => {
  const tuple = "type ipv4_addr . inet_service . inet_service";
  const flow = "198.51.100.2 . 40000 . 80";
  nft(`table inet baton {
    set follow_1 { ${tuple}; elements = { ${flow} }; }
    set learnt_2 { ${tuple}; flags dynamic,timeout; timeout 1d; elements = { ${flow} expires 5h }; }
    set own_syn_2 { ${tuple}; flags dynamic,timeout; elements = { ${flow} timeout 128s expires 50s }; }
    set bound_${first.replaceAll(".", "_")} { type inet_service; elements = { 443 }; }
    set follow_9 { ${tuple}; elements = { ${flow} }; }
    counter followed_packets_2 { packets 5 bytes 500; }
    chain follow_link_2 { counter name followed_packets_2; }
  }
  table netdev baton {
    set follow_1 { ${tuple}; elements = { ${flow} }; }
    counter followed_packets_2 { packets 30 bytes 3000; }
  }`);
  const agent = await start();
  expect(await agent.call("hasInherited", 1)).toBe(true);
  await agent.call("apply", draining, 1);
  expect(await agent.call("entries", [1, 2, 3])).toEqual([[40_000], [40_000], []]);
  expect(pooled("follow", "netdev").text).toContain(`${first} . ${flow}`);
  expect(pooled("learnt").text).toContain(`${second} . ${flow} expires 4h59m`);
  expect(pooled("own_syn").text).toMatch(/ timeout 2m8s expires [34]\ds/);
  expect(pooled("bound").text).toContain(`${first} . 443`);
  expect([await agent.call("packets", "followed_packets_2"), await agent.call("hasInherited", 1)]).toEqual([35, true]);
  expect(nft("list ruleset")).not.toMatch(/(follow|learnt|own_syn|packets|link)_\d+ \{/);
});

test("a holder replaces the chain for proofs that version 0.7.0 has left in a drain (D6)", async () => {
  nft("table inet baton { chain on_host_postrouting_proofs { type filter hook postrouting priority srcnat + 5; }; }");
  const agent = await start();
  await agent.call("apply", { ...draining, proofs: [{ id: "p", link: 1, targetPrivate: first, mtu: 1_500 }] }, 1);
  expect(nft("list table inet baton").match(/chain \w+_postrouting_pro\w+/g)).toEqual([
    "chain on_host_postrouting_proven",
  ]);
});

test("what the old rules and the new ones change during that move is kept", () => {
  const listing = host.exec(process.execPath, join(import.meta.dirname, "earlier-sets.script.ts"));
  const elements = listing.matchAll(/fd00::12 \. 2001:db8::2 \. (\d) \. 80 timeout 5m expires (\d+m(?!s))?/g);
  // The old rules have removed flow 2, renewed 3 and added 5. The new ones have removed 4.
  expect(Object.fromEntries(Array.from(elements, ([, port, minutes]) => [port, minutes !== undefined]))).toEqual({
    1: false,
    3: true,
    5: true,
  });
});
