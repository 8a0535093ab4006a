/** Connections that a host opens from an address that has left it, at a port that is left out. */
import { expect, it } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { beginFlow } from "../../system/floating/outgoing.ts";
import { withinMs } from "../../system/floating/site.ts";
import { expectWhole } from "../../system/live-remap.ts";

it.each([
  [4, "direct", true],
  [4, "vxlan", false],
  [6, "direct", false],
  [6, "direct", true],
] as const)(
  "they work during a drain, and fail at once after it: IPv%i, %s, firewall %s (Z21)",
  async (family, channel, hasFirewall) => {
    await using lan = new Lan(family);
    if (hasFirewall) for (const host of lan.hosts) lan.firewall(host);
    lan.move("lb1");
    await Promise.all([lan.install("--ports", "7000-7003", "--channel", channel), lan.serve("lb1"), lan.serve("far")]);
    const [visitor, own] = [lan.client("near"), lan.client("lb1")];
    const common = { group: "all", kind: "echo", count: 2, intervalMs: 100, timeoutMs: withinMs } as const;
    await visitor.open({ ...common, to: lan.address });
    lan.move("lb2");
    await own.open({ ...common, to: lan.at(2, 2), from: lan.address });
    await visitor.close("all");
    await expect.poll(() => lan.listed("lb1"), { timeout: withinMs }).toMatchObject({ connectionsHere: 2 });
    for (const kind of await own.close("all")) expectWhole(kind, "closed", "far");
    await expect.poll(() => lan.listed("lb2"), { timeout: withinMs }).toMatchObject({ peers: [{ role: "idle" }] });
    expect(await beginFlow(lan, "tcp")).toBe(family === 4 ? "EADDRNOTAVAIL" : "ECONNREFUSED");
  },
  300_000,
);
