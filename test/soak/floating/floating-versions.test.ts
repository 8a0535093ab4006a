/** Pairs of released versions. CI drains a pair with the last release on one host. */
import { it } from "vitest";
import { upgradeDrainingHost, upgradePairAndBack, useRelease } from "../../system/floating/versions.ts";

const released = {
  "0.3.0": useRelease("0.3.0"),
  "0.4.0": useRelease("0.4.0"),
  "0.5.0": useRelease("0.5.0"),
  "0.6.0": useRelease("0.6.0"),
  "0.7.0": useRelease("0.7.0"),
};

it.each([
  { version: "0.3.0", family: 4, channel: "direct", hasFirewall: true, first: "lb1", second: "lb2" },
  { version: "0.3.0", family: 6, channel: "direct", hasFirewall: false, first: "lb2", second: "lb1" },
  { version: "0.3.0", family: 4, channel: "vxlan", hasFirewall: false, first: "lb2", second: "lb1" },
  { version: "0.4.0", family: 4, channel: "direct", hasFirewall: true, first: "lb2", second: "lb1" },
  { version: "0.4.0", family: 6, channel: "vxlan", hasFirewall: false, first: "lb1", second: "lb2" },
  { version: "0.5.0", family: 4, channel: "direct", hasFirewall: true, first: "lb2", second: "lb1" },
  { version: "0.5.0", family: 6, channel: "vxlan", hasFirewall: false, first: "lb1", second: "lb2" },
  { version: "0.6.0", family: 4, channel: "direct", hasFirewall: true, first: "lb1", second: "lb2" },
] as const)(
  "a pair keeps connections through an upgrade from $version and back: IP version $family, $channel, firewall $hasFirewall (Z1, Z5)",
  (row) => upgradePairAndBack(released[row.version](), row),
);

it.each(["0.4.0", "0.5.0", "0.6.0", "0.7.0"] as const)(
  "continues a drain of version %s with its history, and drains to a peer of that version (Z1, Z5)",
  (version) => upgradeDrainingHost(released[version]()),
);
