/** Steering from the source and mappings with a port, over IPv6 and with the options that CI leaves out. */
import { describe } from "vitest";
import { combinedRemaps } from "../../system/combined-remaps.ts";
import { portRemaps } from "../../system/port-remaps.ts";
import { steeredRemaps } from "../../system/steered-remaps.ts";

describe("remaps of an IPv6 address that are steered through a tunnel", { timeout: 150_000 }, () =>
  steeredRemaps("ipv6", "vxlan"),
);
describe("remaps of single ports of an IPv6 address with direct return", { timeout: 150_000 }, () =>
  portRemaps("ipv6", "direct"),
);
describe("a relay of an IPv6 address with other options", { timeout: 150_000 }, () => combinedRemaps("ipv6"));
