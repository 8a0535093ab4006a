import { describe, expect, it } from "vitest";
import { parseUdpChoice, udpText } from "../../../../src/core/api/udp-policy.ts";

describe("the choice of --udp", () => {
  it.each([
    ["follow", "follow"],
    ["move", "move"],
    ["move:123", "follow,move:53,move:123"],
    ["follow:53", "follow"],
    ["follow, move:123", "follow,move:123"],
    ["move,follow:5060,move:53", "move,follow:5060"],
  ])("%s means %s", (text, meaning) => {
    const choice = parseUdpChoice(text);
    expect(choice && udpText(choice)).toBe(meaning);
  });

  it.each(["", "stay", "move:", "move:0", "move:70000", "follow,,move:1", "move;53"])("%j is refused", (text) => {
    expect(parseUdpChoice(text)).toBeUndefined();
  });

  it("refuses more than 64 ports", () => {
    expect(parseUdpChoice(Array.from({ length: 64 }, (_, port) => `move:${port + 1}`).join(","))).toBeDefined();
    expect(parseUdpChoice(Array.from({ length: 65 }, (_, port) => `move:${port + 1}`).join(","))).toBeUndefined();
  });
});
