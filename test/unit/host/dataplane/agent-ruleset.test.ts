import { describe, expect, test } from "vitest";
import type { UnknownPolicy } from "../../../../src/core/api/policy.ts";
import type { AgentAddress, AgentState, Link } from "../../../../src/core/node/state.ts";
import { type AgentHost, absentDevice } from "../../../../src/host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../../../src/host/dataplane/agent/agent-ruleset.ts";
import { groupingOf } from "../../../../src/host/dataplane/agent/groups.ts";
import { RuleScope } from "../../../../src/host/dataplane/agent/rule-scope.ts";
import { tableName } from "../../../../src/host/dataplane/nft/names.ts";
import { objectsOf, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";
import { agentRuleset, scopeOf } from "../../../support/agent-rules.ts";
import { agentState, follow, host, ip, plain, sourceLink, states, targetLink } from "./agent-states.ts";

function rulesOf(text: string, chain: string): string[] {
  const prefix = `add rule inet baton ${chain} `;
  return text
    .split("\n")
    .filter((line) => line.startsWith(prefix))
    .map((line) => line.slice(prefix.length));
}

/** The commands for a kernel that has the rules of `before`. */
function change(before: AgentState, after: AgentState): string {
  const scope = scopeOf(before, host);
  const next = new RuleScope(after, host, groupingOf(after, host, scope.grouping));
  return renderUpdate(tableName, agentTable(next), objectsOf(agentTable(scope)));
}

/** The rules that hold the target's new connections. */
const holding = (text: string): string[] => rulesOf(text, "output_route_others_g1_0");

function holder(more: Partial<AgentAddress>) {
  return agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow], ...more }], [targetLink]);
}

describe("the agent's ruleset", () => {
  test.each(Object.entries(states))("for %s equals its golden file", async (name, state) => {
    const text = agentRuleset(state, host);
    await expect(text).toMatchFileSnapshot(`./golden/${name}.nft`);
  });

  test("holds new connections before the switch, but never those to the cluster's own services", () => {
    const controlPeers = [ip("192.0.2.21"), ip("fd77::21")];
    const text = agentRuleset(states.targetArmed, { ...host, controlPeers });
    expect(holding(text)).toEqual(["tcp flags & (fin | syn | rst | ack) == syn ip daddr != { 192.0.2.21 } drop"]);
  });

  test("still corrects the answers of a wildcard server while the host has lost the address (U5, D39)", () => {
    const deviceOf = new Map([[ip("10.77.0.12"), absentDevice]]);
    const text = agentRuleset(holder({}), { ...host, deviceOf });
    expect(text).toContain("try_each_contacted ip saddr set 10.77.0.12 ");
  });

  test("writes everything if only the names in the kernel are known", () => {
    const content = agentTable(scopeOf(states.targetArmed, host));
    const { chains, sets, counters } = objectsOf(content);
    const written = renderUpdate(tableName, content, { chains, sets, counters }).split("\n");
    expect(written.filter((line) => !/^flush (set|map) /.test(line))).toEqual(
      agentRuleset(states.targetArmed, host).split("\n"),
    );
  });

  test("writes only the chains whose rules have changed", () => {
    expect(change(states.sourceArmed, states.sourceArmed)).toBe("add table inet baton\n");
    const text = change(states.sourceArmed, states.sourceSwitched);
    expect(text).toContain("flush chain inet baton egress_g1\n");
    expect(text).not.toContain("prerouting_raw");
  });

  test("never flushes or deletes a set that is still wanted (D6)", () => {
    // Only a verdict map goes.
    expect(change(states.targetArmed, states.targetDraining)).not.toMatch(/(flush|delete) set inet baton (?!by_)/);
  });

  test("deletes unwanted chains and sets only after it has flushed the rules that use them", () => {
    const text = change(states.targetArmed, states.steady);
    expect(text).toMatch(/delete set inet baton follow_p\d+\n/);
    expect(text).toMatch(/delete set inet baton followed_packets_p\d+\n/);
    const lines = text.split("\n");
    const lastFlush = lines.findLastIndex((line) => line.startsWith("flush chain"));
    const firstDelete = lines.findIndex((line) => /^delete (chain|set)/.test(line));
    expect(firstDelete).toBeGreaterThan(lastFlush);
  });

  test("marks and translates return traffic in rules that update no set, so that a full set costs no packet (D7)", () => {
    const rules = rulesOf(agentRuleset(states.targetDraining, host), "return_link_g1_0");
    const mark = rules.findIndex((rule) => rule.startsWith("meta mark set"));
    const learning = rules.findIndex((rule) => rule.endsWith("jump learn_link_g1_0"));
    expect(mark).toBeGreaterThanOrEqual(0);
    expect(learning).toBeGreaterThan(mark);
    expect(rules[learning + 1]).toMatch(/^ip saddr set .* accept$/);
    expect(rules.join()).not.toContain("update @");
  });

  test("counts only packets of flows that the owner has confirmed, not those that strangers can cause (D13)", () => {
    const text = agentRuleset(states.targetDraining, host);
    const counted = text.split("\n").filter((line) => /^add rule .*@(followed|returned)_packets/.test(line));
    const into = counted.filter((line) => line.includes("followed_packets"));
    expect(into.length).toBeGreaterThan(0);
    for (const line of into) expect(line).toMatch(/@(follow|learnt|half|udp)_p\d+ ip daddr @followed_packets/);
    const returned = [...rulesOf(text, "return_link_g1_0"), ...rulesOf(text, "learn_link_g1_0")];
    const reset = returned.findIndex((rule) => rule.startsWith("tcp flags & rst"));
    const early = returned.slice(0, reset).filter((rule) => rule.includes("returned_packets"));
    for (const rule of early) expect(rule).toMatch(/@(follow|udp)_p\d+ /);
  });

  test("counts a flow as superseded only if its client has sent a new SYN and then a reset that ended the flow", () => {
    const rules = rulesOf(agentRuleset(states.sourceSwitched, host), "input_ending_g1_0");
    const counting = rules.filter((rule) => rule.includes("superseded_packets"));
    expect(counting).toHaveLength(1);
    expect(counting[0]).toMatch(
      /^tcp flags & rst == rst .*@reopening_p\d+ ct expiration .* @superseded_packets_p\d+ delete @reopening_p/,
    );
  });

  test("learns flows only from the owner's packets (D3)", () => {
    const text = agentRuleset(states.targetDraining, host);
    const learning = text.split("\n").filter((line) => line.match(/(?<!@opened_p\d+) update @(learnt|opened|asked)_p/));
    expect(learning.length).toBeGreaterThan(3);
    for (const rule of learning) expect(rule).toContain(" learn_link_g1_0 ");
  });

  test.each<[UnknownPolicy, boolean, RegExp]>([
    ["drop", false, /goto follow_link_g1_0$/],
    ["drop", true, /drop$/],
    ["reset", false, /goto follow_link_g1_0$/],
    ["reset", true, /reject with tcp reset$/],
    ["follow", true, /goto follow_link_g1_0$/],
  ])("with policy %s and settled %s, the last rule for an unknown packet matches %s", (unknown, settled, last) => {
    const state = holder({ follows: [{ ...follow, unknown, settled }] });
    const rules = rulesOf(agentRuleset(state, host), "unknown_g1");
    expect(rules.slice(-2)).toEqual([expect.stringMatching(last), "accept"]);
  });

  test("excludes packets from a channel from every decision, so that none is sent into a channel again (D4)", () => {
    // This instance is holder and owner at once: it follows one instance, and another instance follows it.
    const behind: Link = {
      ...sourceLink,
      id: 6,
      localPrivate: ip("10.77.0.12"),
      peer: "vm-c",
      peerPrivate: ip("10.77.0.13"),
    };
    const both = agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow] }], [targetLink, behind]);
    for (const state of [both, { ...both, links: both.links.map((link): Link => ({ ...link, kind: "vxlan" })) }]) {
      const text = agentRuleset(state, host);
      const entry = rulesOf(text, "prerouting_raw");
      const arrivals = entry.flatMap((rule, index) =>
        / jump prerouting_raw_(arrived|returned)_g/.test(rule) ? [index] : [],
      );
      expect(arrivals).toHaveLength(both.links.length);
      expect(entry.findIndex((rule) => rule.includes(" jump prerouting_raw_decide_g"))).toBeGreaterThan(
        Math.max(...arrivals),
      );
      const [arrived, ...more] = rulesOf(text, "arrival_link_g1_1");
      expect(arrived).toMatch(/^meta mark set /);
      expect(more.at(-1)).toBe("accept");
      const returning = ["return", "learn", "clash", "probe"].map((kind) => rulesOf(text, `${kind}_link_g1_0`));
      expect(returning).not.toContainEqual([]);
      for (const rule of [...more, ...returning.flat()])
        expect(rule).not.toMatch(/goto|jump (?!learn_|clash_|probe_|id_of_)/);
      // Marked packets have already been decided.
      const decisions = rulesOf(text, "unknown_g1").filter((rule) => !/update @own_tracked.* accept$/.test(rule));
      expect(decisions[0]).toBe("meta mark & 0x0fff0000 != 0 accept");
    }
  });

  test("with two predecessors, drops an unknown packet and logs it for a look-up", () => {
    const second = { ...follow, owner: "vm-c", ownerPrivate: ip("10.77.0.13"), link: 6 };
    const links = [targetLink, { ...targetLink, id: 6, peer: "vm-c", peerPrivate: ip("10.77.0.13") }];
    const state = agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow, second] }], links);
    const rules = rulesOf(agentRuleset(state, host), "unknown_g1");
    expect(rules.at(-3)).toMatch(/log group 7701/);
    expect(rules.at(-2)).toMatch(/^ip daddr @unknown_packets_p\d+ drop$/);
  });

  test("drops new connections of the target until the flip", () => {
    const syn = "tcp flags & (fin | syn | rst | ack) == syn drop";
    const armed = agentRuleset(states.targetArmed, host);
    expect(rulesOf(armed, "output_route")).toContain(
      "ip daddr != 10.77.0.0/24 ip saddr 10.77.0.12 jump output_route_others_g1_0",
    );
    expect(holding(armed)).toEqual([syn]);
    expect(agentRuleset(states.targetDraining, host)).not.toContain(` ${syn}`);
  });

  test("keeps a handshake that the holder has accepted, even if a half-open connection of the owner is reported later", () => {
    const text = agentRuleset(states.targetDraining, host);
    for (const chain of ["decide_g1", "syn_g1"]) {
      const rules = rulesOf(text, chain);
      const taken = rules.findIndex((rule) => /@own_syn_p\d+ meta mark set/.test(rule));
      expect(taken).toBeGreaterThanOrEqual(0);
      expect(rules.findIndex((rule) => rule.includes("@half_p"))).toBeGreaterThan(taken);
    }
  });

  test("sends new connections of the source through the channel without counting them, whatever the return path is (D21)", () => {
    const syn = "tcp flags & (fin | syn | rst | ack) == syn ct state new";
    for (const state of [states.sourceSwitched, states.sourceAnswering]) {
      const rules = rulesOf(agentRuleset(state, host), "egress_g1");
      const opening = rules.indexOf(
        `${syn} ct mark & 0x0fff0000 != 0x04070000 ct mark set ct mark & 0xf000ffff | 0x08070000`,
      );
      const leaving = rules.indexOf(
        "ct mark & 0x0fff0000 == 0x08070000 meta mark set meta mark & 0xf000ffff | 0x0c050000 accept",
      );
      expect(opening).toBeGreaterThanOrEqual(0);
      expect(leaving).toBeGreaterThan(opening);
      expect(rules.findIndex((rule) => rule.includes("returned_packets"))).toBeGreaterThan(leaving);
    }
    const [armed] = rulesOf(agentRuleset(states.sourceArmedToAnswer, host), "egress_g1");
    expect(armed).toBe(`${syn} ct mark set ct mark & 0xf000ffff | 0x04070000`);
  });

  test("with direct return, sends of old connections only SYN-ACKs and refusals into the channel", () => {
    for (const state of [states.sourceAnswering, states.sourceAnsweringByVxlan]) {
      const marking = agentRuleset(state, host)
        .split("\n")
        // A tunnel's mark gets its id and its role in two rules.
        .filter((line) =>
          /^(?!.* egress_g1 meta l4proto udp |.*_masqueraded_).*(\| 0x0c050000|0xf3ffffff \| 0x0c000000)/.test(line),
        );
      expect(marking).toHaveLength(5);
      expect(marking[0]).toContain("probe_link_g1_0 meta mark set");
      expect(marking[1]).toContain("egress_g1 ct mark & 0x0fff0000 == 0x08070000 meta mark set");
      expect(marking[2]).toContain("egress_g1 tcp flags & (syn | ack) == (syn | ack) meta mark set");
      expect(marking[3]).toContain("tcp sequence 0 meta mark set");
      expect(marking[4]).toContain("icmp code port-unreachable meta mark set");
    }
  });

  test("with direct return, counts only packets of the source that prove an open connection (D13)", () => {
    const rules = rulesOf(agentRuleset(states.sourceAnswering, host), "egress_g1");
    const reset = rules.indexOf("tcp flags & rst == rst accept");
    const counting = rules.flatMap((rule, index) =>
      /^(?!meta l4proto udp).*@returned_packets/.test(rule) ? [index] : [],
    );
    expect(counting).toEqual([reset - 3, reset + 1]);
    expect(rules[reset - 3]).toMatch(/^tcp flags & \(syn \| ack\)/);
  });

  test("is the same at the target for both return paths", () => {
    const answering = agentState(states.targetDraining.addresses, [{ ...targetLink, returnPath: "direct" }]);
    const render = (state: typeof answering) => agentRuleset(state, host);
    expect(render(answering)).toEqual(render(states.targetDraining));
  });

  describe("with a hosted tracker", () => {
    const own = ip("10.77.0.11");
    const hostedPorts: AgentHost["hostedPorts"] = [
      { protocol: "tcp", address: own, port: 7410 },
      { protocol: "tcp", address: own, port: 7420 },
      { protocol: "udp", address: own, port: 7420 },
    ];
    const hosting: AgentHost = { ...host, hostedPorts };

    test.each(["steady", "sourceSwitched", "targetDraining"] as const)(
      "for %s equals its golden file",
      async (name) => {
        const text = agentRuleset(states[name], hosting);
        await expect(text).toMatchFileSnapshot(`./golden/${name}Hosting.nft`);
      },
    );

    test.each(Object.entries(states))(
      "for %s differs only by rules that drop external packets to the tracker's ports on delivery (H15)",
      (_name, state) => {
        const [without, beside] = [host, hosting].map((it) => agentRuleset(state, it).split("\n"));
        const more = beside?.filter((line) => !without?.includes(line)) ?? [];
        const drops = more.filter((line) => line.startsWith("add rule"));
        expect(
          more.filter((line) => !drops.includes(line) && !/^(add|flush) chain inet baton input\b/.test(line)),
        ).toEqual([]);
        expect(drops).toHaveLength(hostedPorts.length);
        for (const rule of drops)
          expect(rule).toMatch(
            /^add rule inet baton input iifname != "lo" ip saddr != 10\.77\.0\.0\/24 ip daddr 10\.77\.0\.11 (tcp|udp) dport 74[12]0 counter drop$/,
          );
        // Proofs must be matched first, because their port is a link id and may equal that of the tracker.
        const input = rulesOf(beside?.join("\n") ?? "", "input");
        expect(input.findLastIndex((rule) => rule.includes(" jump input_proofs_g"))).toBeLessThan(
          input.length - drops.length,
        );
      },
    );

    test("protects a wildcard listener on every address, and has no such rules while the fabric is unknown (H15)", () => {
      const everywhere = { ...host, hostedPorts: [{ protocol: "tcp", address: undefined, port: 7410 }] } as const;
      const rules = rulesOf(agentRuleset(states.steady, everywhere), "input");
      expect(rules.filter((rule) => rule.endsWith("drop"))).toEqual([
        'iifname != "lo" ip saddr != 10.77.0.0/24 tcp dport 7410 counter drop',
      ]);
      const unknown = { ...states.steady, fabric: [], addresses: [] };
      expect(agentRuleset(unknown, everywhere)).not.toContain("7410");
    });
  });

  test("recognises a peer by the link-layer address that the kernel has found only once its link is in use (D38)", () => {
    const found = "02:00:00:00:00:99";
    const neighbours = new Map([sourceLink, targetLink].map(({ peerPrivate }) => [peerPrivate, found]));
    const names = ["targetPreparing", "sourceArmed", "targetDraining", "sourceSwitched"] as const;
    const texts = names.map((name) => agentRuleset(states[name], { ...host, neighbours }));
    expect(texts.map((text) => text.includes(found))).toEqual([false, false, true, true]);
  });

  test("rejects a private address that no device has", () => {
    const state = agentState([], [{ ...targetLink, localPrivate: ip("10.77.0.99") }]);
    expect(() => agentRuleset(state, host)).toThrow(/no interface of this host has the address 10.77.0.99/);
  });
});
