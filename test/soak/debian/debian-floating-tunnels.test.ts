/**
 * Each kind of tunnel between the hosts of a floating address, on Debian's own kernel and in the sandbox of the agent's
 * unit. It needs what test/soak/debian/debian.test.ts needs.
 */
import { beforeAll, describe, expect, it, vi } from "vitest";
import { Traffic } from "../../system/floating/traffic.ts";
import { until } from "../../system/lab-fixture.ts";
import { expectWhole } from "../../system/live-remap.ts";
import { inFull } from "../extent.ts";
import { explainFailures } from "./journal.ts";
import { stepMs } from "./machine.ts";
import { families, floatingAddress, RoutedMachine } from "./routed-machine.ts";
import { systemUnderTest } from "./system.ts";

vi.setConfig({ testTimeout: 3 * stepMs, hookTimeout: 6 * stepMs });

/** The kernel's names of the devices, for IPv4 and for IPv6. */
const tunnels = [
  { kind: "gre", devices: ["gre", "ip6gre"] },
  { kind: "ipip", devices: ["ipip", "ip6tnl"] },
  { kind: "wireguard", devices: ["wireguard", "wireguard"] },
  ...inFull({ kind: "vxlan", devices: ["vxlan", "vxlan"] }),
] as const;

interface Device {
  readonly ifindex: number;
  readonly ifname: string;
  readonly linkinfo?: { readonly info_kind: string };
}

let site: RoutedMachine;

beforeAll(async () => {
  site = await RoutedMachine.start(await systemUnderTest());
  return () => site[Symbol.asyncDispose]();
});
explainFailures(() => site.machine);

async function tunnelDevices(): Promise<{ index: number; kind: string | undefined }[]> {
  const all = JSON.parse(await site.runAt("lb1", "ip -json -details link")) as Device[];
  const own = all.filter(({ ifname }) => ifname.startsWith("baton-f-"));
  return own.map(({ ifindex, linkinfo }) => ({ index: ifindex, kind: linkinfo?.info_kind }));
}

describe("on Debian, where a router checks source addresses", () => {
  it.each(tunnels)(
    "connections of both families survive two moves through $kind (Z1, Z8)",
    async ({ kind, devices }) => {
      await site.move("lb1");
      await site.useTunnels(kind);
      const created = await tunnelDevices();
      expect(created.map((device) => device.kind).sort()).toEqual([...devices].sort());
      await using client = site.client();
      await using other = site.client();
      const all = families.map(
        (family) =>
          new Traffic(
            { address: floatingAddress(family), client: () => (family === 4 ? client : other) },
            { from: ["client"], slowness: 30 },
          ),
      );
      await Promise.all(all.map((traffic) => traffic.open("old", "lb1")));
      // Its segments have the full size.
      const download = { group: "download", kind: "download", count: 1, bytesPerSecond: 30_000 } as const;
      for (const family of families) await client.open({ ...download, to: floatingAddress(family), timeoutMs: stepMs });

      const own = await Promise.all(families.map((family) => site.connectFromOwnAddress(family, kind)));

      await site.move("lb2");
      for (const exchange of own) await exchange();
      const records = async () => (await client.report({ group: download.group, records: true })).records;
      const before = await records();
      await Promise.all(all.map((traffic) => traffic.open("new", "lb2")));
      await until("the downloads to continue", stepMs / 5, async () =>
        (await records()).every(({ bytes }, index) => bytes > (before[index]?.bytes ?? 0) + 200_000),
      );
      for (const summary of await client.close(download.group)) expectWhole(summary, "closed", "lb1");

      await site.move("lb1");
      for (const group of ["new", "old"]) await Promise.all(all.map((traffic) => traffic.close(group)));
      expect(await tunnelDevices(), "the agent has not created its tunnels anew").toEqual(created);
    },
  );

  it("no agent has ended by an error", async () => {
    expect(await site.machine.run("journalctl --unit 'baton-*' --output cat")).not.toMatch(/Main process exited/);
  });
});
