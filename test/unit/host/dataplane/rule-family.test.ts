import { describe, expect, test } from "vitest";
import { probeSourceFor } from "../../../../src/host/dataplane/packets/probe-source.ts";
import { agentRuleset } from "../../../support/agent-rules.ts";
import { host, ip, states } from "./agent-states.ts";
import { bothFamilies, bothFamiliesHost, ipv6Host, ipv6States } from "./ipv6-states.ts";

const names = Object.keys(states) as (keyof typeof states)[];

/** The families take turns in the numbers of their pools. */
const linesOf = (text: string): string[] => text.replaceAll(/_p\d+\b/g, "_p").split("\n");

describe("the agent's rules for IPv6", () => {
  test.each(names)("for %s match the same packets as those for IPv4", (name) => {
    const ipv6 = agentRuleset(ipv6States[name], ipv6Host);
    expect(ipv6).not.toMatch(/\bip (saddr|daddr|to)\b|ipv4_addr|10\.77|icmp type/);
    // The rules for ICMP errors are for IPv4 only.
    const rulesOf = (text: string) =>
      text.split("\n").filter((line) => line.startsWith("add rule") && !/errors_|icmp type \{/.test(line)).length;
    const ipv4 = agentRuleset(states[name], host);
    const baseChains = ipv6.split("\n").filter((line) => line.includes("meta nfproto ipv6 goto")).length;
    const ipv4Only = agentRuleset(states.steady, host);
    expect(rulesOf(ipv6)).toBeGreaterThanOrEqual(rulesOf(ipv4) + baseChains - rulesOf(ipv4Only));
  });

  test.each(names)("for %s leave the rules for IPv4 as they are", (name) => {
    const alone = linesOf(agentRuleset(states[name], host));
    const both = new Set(linesOf(agentRuleset(bothFamilies(name), bothFamiliesHost)));
    expect(alone.filter((line) => !both.has(line))).toEqual([]);
  });

  test("use a probe source of their own family that no host has", () => {
    expect(probeSourceFor(ip("10.77.0.11"), ip("192.0.2.1"))).toBe("192.0.2.1");
    expect(probeSourceFor(ip("fd77::11"), ip("192.0.2.1"))).toBe("2001:db8:ba70::c000:201");
    expect(probeSourceFor(ip("fd77::11"), ip("2001:db8::1"))).toBe("2001:db8::1");
    expect(probeSourceFor(ip("10.77.0.11"), ip("2001:db8::1"))).toBeUndefined();
  });
});
