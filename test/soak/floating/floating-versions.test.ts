/** A pair of version 0.3.0. CI tests the last release. */
import { it } from "vitest";
import { upgradePairAndBack, useRelease } from "../../system/floating/versions.ts";

const released = useRelease("0.3.0");

it.each([
  { version: "0.3.0", family: 4, channel: "direct", hasFirewall: true, first: "lb1", second: "lb2" },
  { version: "0.3.0", family: 6, channel: "direct", hasFirewall: false, first: "lb2", second: "lb1" },
  { version: "0.3.0", family: 4, channel: "vxlan", hasFirewall: false, first: "lb2", second: "lb1" },
] as const)(
  "a pair keeps connections through an upgrade from $version and back: IP version $family, $channel, firewall $hasFirewall (Z1, Z5)",
  (row) => upgradePairAndBack(released(), row),
);
