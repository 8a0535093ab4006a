import { expect, test } from "vitest";
import { withChannelPorts } from "../../../../src/host/dataplane/agent/channel-ports.ts";

test.each([
  ["", ["direct", "gre"], ""],
  ["", ["vxlan", "wireguard", "ssh"], "46001-47023,47890,48001-49023"],
  ["8080,47891-47900", ["vxlan"], "8080,47890-47900"],
  ["48270-48279,60000", ["wireguard"], "48001-49023,60000"],
  ["30000-60000", ["vxlan", "ssh"], "30000-60000"],
] as const)("the reserved ports %j with those of %j are %j, as the kernel prints them", (reserved, kinds, all) => {
  expect(withChannelPorts(reserved, kinds)).toBe(all);
});
