import { describe, expect, test } from "vitest";
import type { UnknownPolicy } from "../../../../src/core/api/policy.ts";
import type { AgentAddress, Link } from "../../../../src/core/node/state.ts";
import { renderAgentRuleset } from "../../../../src/host/dataplane/agent/agent-ruleset.ts";
import { type AgentHost, absentDevice } from "../../../../src/host/dataplane/agent/rule-scope.ts";
import { noObjects } from "../../../../src/host/dataplane/nft/table-update.ts";
import { agentState, follow, host, ip, plain, sourceLink, states, targetLink } from "./agent-states.ts";

function rulesOf(text: string, chain: string): string[] {
  const prefix = `add rule inet baton ${chain} `;
  return text
    .split("\n")
    .filter((line) => line.startsWith(prefix))
    .map((line) => line.slice(prefix.length));
}

function holder(change: Partial<AgentAddress>) {
  return agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow], ...change }], [targetLink]);
}

describe("the agent's ruleset", () => {
  test.each(Object.entries(states))("for %s equals its golden file", async (name, state) => {
    const { text } = renderAgentRuleset(state, host, noObjects);
    await expect(text).toMatchFileSnapshot(`./golden/${name}.nft`);
  });

  test("holds new connections before the switch, but never those to the cluster's own services", () => {
    const controlPeers = [ip("192.0.2.21"), ip("fd77::21")];
    const { text } = renderAgentRuleset(states.targetArmed, { ...host, controlPeers }, noObjects);
    expect(rulesOf(text, "output_route")).toContain(
      "ip saddr 10.77.0.12 ip daddr != 10.77.0.0/24 ip daddr != { 192.0.2.21 } tcp flags & (fin | syn | rst | ack) == syn drop",
    );
  });

  test("still corrects the answers of a wildcard server while the host has lost the address (U5, D39)", () => {
    const deviceOf = new Map([[ip("10.77.0.12"), absentDevice]]);
    const { text } = renderAgentRuleset(holder({}), { ...host, deviceOf }, noObjects);
    expect(text).toContain("correct_contacted ip saddr set 10.77.0.12 ");
  });

  test("writes everything if only the names in the kernel are known", () => {
    const first = renderAgentRuleset(states.targetArmed, host, noObjects);
    const { rules: _, ...names } = first.objects;
    expect(renderAgentRuleset(states.targetArmed, host, names).text).toBe(first.text);
  });

  test("writes only the chains whose rules have changed", () => {
    const { objects } = renderAgentRuleset(states.sourceArmed, host, noObjects);
    expect(renderAgentRuleset(states.sourceArmed, host, objects).text).toBe("add table inet baton\n");
    const { text } = renderAgentRuleset(states.sourceSwitched, host, objects);
    expect(text).toContain("flush chain inet baton egress_10_77_0_11\n");
    expect(text).not.toContain("prerouting_raw");
  });

  test("never flushes or deletes a set that is still wanted (D6)", () => {
    const { objects } = renderAgentRuleset(states.targetArmed, host, noObjects);
    const { text } = renderAgentRuleset(states.targetDraining, host, objects);
    expect(text).not.toMatch(/(flush|delete) set/);
  });

  test("deletes unwanted chains, sets and counters only after it has flushed the rules that use them", () => {
    const { objects } = renderAgentRuleset(states.targetArmed, host, noObjects);
    const { text } = renderAgentRuleset(states.steady, host, objects);
    expect(text).toContain("delete set inet baton follow_5\n");
    expect(text).toContain("delete counter inet baton followed_packets_5\n");
    const lines = text.split("\n");
    const lastFlush = lines.findLastIndex((line) => line.startsWith("flush chain"));
    const firstDelete = lines.findIndex((line) => line.startsWith("delete"));
    expect(firstDelete).toBeGreaterThan(lastFlush);
  });

  test("marks return traffic before it updates a set, so that a full set costs no packet (D7)", () => {
    const rules = rulesOf(renderAgentRuleset(states.targetDraining, host, noObjects).text, "return_link_5");
    const mark = rules.findIndex((rule) => rule.startsWith("meta mark set"));
    const firstUpdate = rules.findIndex((rule) => rule.includes("update @"));
    expect(mark).toBeGreaterThanOrEqual(0);
    expect(firstUpdate).toBeGreaterThan(mark);
  });

  test("counts only packets of flows that the owner has confirmed, not those that strangers can cause (D13)", () => {
    const { text } = renderAgentRuleset(states.targetDraining, host, noObjects);
    const counted = text.split("\n").filter((line) => /counter name (followed|returned)_packets/.test(line));
    const into = counted.filter((line) => line.includes("followed_packets"));
    expect(into.length).toBeGreaterThan(0);
    for (const line of into) expect(line).toMatch(/@(follow|learnt|half|udp)_5 counter/);
    const returned = rulesOf(text, "return_link_5");
    const reset = returned.findIndex((rule) => rule.startsWith("tcp flags & rst"));
    const early = returned.slice(0, reset).filter((rule) => rule.includes("returned_packets_5"));
    for (const rule of early) expect(rule).toMatch(/@(follow|udp)_5 /);
  });

  test("counts a flow as superseded only if its client has sent a new SYN and then a reset that ended the flow", () => {
    const rules = rulesOf(renderAgentRuleset(states.sourceSwitched, host, noObjects).text, "input");
    const counting = rules.filter((rule) => rule.includes("superseded_packets_5"));
    expect(counting).toHaveLength(1);
    expect(counting[0]).toMatch(
      /^tcp flags & rst == rst .*@reopening_5 ct expiration .* counter .* delete @reopening_5/,
    );
  });

  test("learns flows only from the owner's packets (D3)", () => {
    const { text } = renderAgentRuleset(states.targetDraining, host, noObjects);
    const learning = text.split("\n").filter((line) => line.match(/(?<!@opened_5) update @(learnt|opened|asked)_5/));
    expect(learning.length).toBeGreaterThan(3);
    for (const rule of learning) expect(rule).toContain(" return_link_5 ");
  });

  test.each<[UnknownPolicy, boolean, RegExp]>([
    ["drop", false, /goto follow_link_5$/],
    ["drop", true, /drop$/],
    ["reset", false, /goto follow_link_5$/],
    ["reset", true, /reject with tcp reset$/],
    ["follow", true, /goto follow_link_5$/],
  ])("with policy %s and settled %s, the last rule for an unknown packet matches %s", (unknown, settled, last) => {
    const state = holder({ follows: [{ ...follow, unknown, settled }] });
    const rules = rulesOf(renderAgentRuleset(state, host, noObjects).text, "unknown_10_77_0_12");
    expect(rules.at(-1)).toMatch(last);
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
      const { text } = renderAgentRuleset(state, host, noObjects);
      const entry = rulesOf(text, "prerouting_raw");
      const arrivals = entry.flatMap((rule, index) => (/goto (arrival|return)_link_/.test(rule) ? [index] : []));
      expect(arrivals).toHaveLength(both.links.length);
      expect(entry.findIndex((rule) => rule.includes("goto decide_"))).toBeGreaterThan(Math.max(...arrivals));
      const [arrived, ...more] = rulesOf(text, "arrival_link_6");
      expect(arrived).toMatch(/^meta mark set /);
      expect(more.at(-1)).toMatch(/ accept$/);
      for (const rule of [...more, ...rulesOf(text, "return_link_5"), ...rulesOf(text, "clash_link_5")])
        expect(rule).not.toMatch(/goto|jump (?!clash_)/);
      // Marked packets have already been decided.
      const decisions = rulesOf(text, "unknown_10_77_0_12").filter(
        (rule) => !/update @own_tracked.* accept$/.test(rule),
      );
      expect(decisions[0]).toBe("meta mark & 0x0fff0000 != 0 accept");
    }
  });

  test("with two predecessors, drops an unknown packet and logs it for a look-up", () => {
    const second = { ...follow, owner: "vm-c", ownerPrivate: ip("10.77.0.13"), link: 6 };
    const links = [targetLink, { ...targetLink, id: 6, peer: "vm-c", peerPrivate: ip("10.77.0.13") }];
    const state = agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow, second] }], links);
    const rules = rulesOf(renderAgentRuleset(state, host, noObjects).text, "unknown_10_77_0_12");
    expect(rules.at(-2)).toMatch(/log group 7701/);
    expect(rules.at(-1)).toMatch(/drop$/);
  });

  test("drops new connections of the target until the flip", () => {
    const syn = "ip saddr 10.77.0.12 ip daddr != 10.77.0.0/24 tcp flags & (fin | syn | rst | ack) == syn drop";
    expect(rulesOf(renderAgentRuleset(states.targetArmed, host, noObjects).text, "output_route")).toContain(syn);
    expect(rulesOf(renderAgentRuleset(states.targetDraining, host, noObjects).text, "output_route")).not.toContain(syn);
  });

  test("keeps a handshake that the holder has accepted, even if a half-open connection of the owner is reported later", () => {
    const { text } = renderAgentRuleset(states.targetDraining, host, noObjects);
    for (const chain of ["decide_10_77_0_12", "syn_10_77_0_12"]) {
      const rules = rulesOf(text, chain);
      const taken = rules.findIndex((rule) => rule.includes("@own_syn_5 meta mark set"));
      expect(taken).toBeGreaterThanOrEqual(0);
      expect(rules.findIndex((rule) => rule.includes("@half_5 "))).toBeGreaterThan(taken);
    }
  });

  test("sends new connections of the source through the channel without counting them, whatever the return path is (D21)", () => {
    const syn = "tcp flags & (fin | syn | rst | ack) == syn ct state new";
    for (const state of [states.sourceSwitched, states.sourceAnswering]) {
      const rules = rulesOf(renderAgentRuleset(state, host, noObjects).text, "egress_10_77_0_11");
      const opening = rules.indexOf(
        `${syn} ct mark & 0x0fff0000 != 0x04070000 ct mark set ct mark & 0xf000ffff | 0x08070000`,
      );
      const leaving = rules.indexOf(
        "ct mark & 0x0fff0000 == 0x08070000 meta mark set meta mark & 0xf000ffff | 0x0c050000 accept",
      );
      expect(opening).toBeGreaterThanOrEqual(0);
      expect(leaving).toBeGreaterThan(opening);
      expect(rules.findIndex((rule) => rule.includes("returned_packets_5"))).toBeGreaterThan(leaving);
    }
    const [armed] = rulesOf(renderAgentRuleset(states.sourceArmedToAnswer, host, noObjects).text, "egress_10_77_0_11");
    expect(armed).toBe(`${syn} ct mark set ct mark & 0xf000ffff | 0x04070000`);
  });

  test("with direct return, sends of old connections only SYN-ACKs and refusals into the channel", () => {
    for (const state of [states.sourceAnswering, states.sourceAnsweringByVxlan]) {
      const { text } = renderAgentRuleset(state, host, noObjects);
      const marking = text
        .split("\n")
        .filter((line) => /^(?!.* udp_egress_|.* == 0x08050000).*\| 0x0c050000/.test(line));
      expect(marking).toHaveLength(5);
      expect(marking[0]).toContain("icmp type echo-reply icmp id 5 meta mark set");
      expect(marking[1]).toContain("egress_10_77_0_11 ct mark & 0x0fff0000 == 0x08070000 meta mark set");
      expect(marking[2]).toContain("egress_10_77_0_11 tcp flags & (syn | ack) == (syn | ack) meta mark set");
      expect(marking[3]).toContain("tcp sequence 0 meta mark set");
      expect(marking[4]).toContain("icmp code port-unreachable meta mark set");
    }
  });

  test("with direct return, counts only packets of the source that prove an open connection (D13)", () => {
    const rules = rulesOf(renderAgentRuleset(states.sourceAnswering, host, noObjects).text, "egress_10_77_0_11");
    const reset = rules.indexOf("tcp flags & rst == rst accept");
    const counting = rules.flatMap((rule, index) => (rule.includes("returned_packets_5") ? [index] : []));
    expect(counting).toEqual([reset - 3, reset + 1]);
    expect(rules[reset - 3]).toMatch(/^tcp flags & \(syn \| ack\)/);
  });

  test("is the same at the target for both return paths", () => {
    const answering = agentState(states.targetDraining.addresses, [{ ...targetLink, returnPath: "direct" }]);
    const render = (state: typeof answering) => renderAgentRuleset(state, host, noObjects);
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
        const { text } = renderAgentRuleset(states[name], hosting, noObjects);
        await expect(text).toMatchFileSnapshot(`./golden/${name}Hosting.nft`);
      },
    );

    test.each(Object.entries(states))(
      "for %s differs only by rules that drop external packets to the tracker's ports on delivery (H15)",
      (_name, state) => {
        const [without, beside] = [host, hosting].map((it) =>
          renderAgentRuleset(state, it, noObjects).text.split("\n"),
        );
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
        expect(input.findLastIndex((rule) => rule.includes("log group"))).toBeLessThan(input.length - drops.length);
      },
    );

    test("protects a wildcard listener on every address, and has no such rules while the fabric is unknown (H15)", () => {
      const everywhere = { ...host, hostedPorts: [{ protocol: "tcp", address: undefined, port: 7410 }] } as const;
      const rules = rulesOf(renderAgentRuleset(states.steady, everywhere, noObjects).text, "input");
      expect(rules.filter((rule) => rule.endsWith("drop"))).toEqual([
        'iifname != "lo" ip saddr != 10.77.0.0/24 tcp dport 7410 counter drop',
      ]);
      const unknown = { ...states.steady, fabric: [], addresses: [] };
      expect(renderAgentRuleset(unknown, everywhere, noObjects).text).not.toContain("7410");
    });
  });

  test("recognises a peer by the link-layer address that the kernel has found only once its link is in use (D38)", () => {
    const found = "02:00:00:00:00:99";
    const neighbours = new Map([sourceLink, targetLink].map(({ peerPrivate }) => [peerPrivate, found]));
    const names = ["targetPreparing", "sourceArmed", "targetDraining", "sourceSwitched"] as const;
    const texts = names.map((name) => renderAgentRuleset(states[name], { ...host, neighbours }, noObjects).text);
    expect(texts.map((text) => text.includes(found))).toEqual([false, false, true, true]);
  });

  test("rejects a private address that no device has", () => {
    const state = agentState([], [{ ...targetLink, localPrivate: ip("10.77.0.99") }]);
    expect(() => renderAgentRuleset(state, host, noObjects)).toThrow(
      /no interface of this host has the address 10.77.0.99/,
    );
  });
});
