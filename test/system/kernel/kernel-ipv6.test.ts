/** A host without IPv4 whose default route comes from a router advertisement. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { until } from "../lab-fixture.ts";
import { Actor } from "./actor.ts";
import type { Ipv6HostCalls } from "./ipv6-host.script.ts";
import { Namespace } from "./namespace.ts";

const own = "fd77::12";
const resources = new AsyncDisposableStack();
let host: Namespace;
let router: Namespace;
let actor: Actor<Ipv6HostCalls>;
let file: string;

const hasDefaultRoute = () => host.ip("-6 route show default").includes("via fe80::1 dev eth0 proto ra");
const sysctls = () => host.exec("sysctl", "-ar", "ipv6.*(forwarding|accept_ra)$");

beforeAll(async () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-t-ra-"));
  resources.defer(() => rmSync(directory, { recursive: true }));
  file = join(directory, "sysctls.json");
  [host, router] = [resources.use(new Namespace("ra-host")), resources.use(new Namespace("ra-router"))];
  for (const each of [host, router]) each.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
  host.connect("eth0", `${own}/64`, router, "eth0", "fd77::1/64");
  router.ip(`route add fd77::99 via ${own}`);
  actor = resources.use(await Actor.start<Ipv6HostCalls>(host, "ipv6-host.script.ts"));
  await using advertiser = await Actor.start<Ipv6HostCalls>(router, "ipv6-host.script.ts");
  await until("the route", 10_000, async () => (await advertiser.call("advertise", own)) && hasDefaultRoute());
});
afterAll(() => resources.disposeAsync());

/** Only a host that forwards reports that a packet has run out of hops. */
function forwards(): boolean {
  return router.exec("sh", "-c", "ping -c1 -W1 -t1 fd77::99; true").includes("Time exceeded");
}

it.each([
  { kernel: "this kernel", hidden: [] },
  { kernel: "kernels before 6.17", hidden: ["force_forwarding"] },
])("forwards as on $kernel, keeps its route, and gets its settings back (D12)", async ({ hidden }) => {
  const before = sysctls();
  // The second time is that of a restarted agent.
  for (let time = 0; time < 2; time++) await actor.call("forward", file, own, hidden);
  await until("forwarding", 10_000, forwards);
  expect(sysctls()).toContain("eth0.forwarding = 0");
  await actor.call("restore", file);
  expect(hasDefaultRoute()).toBe(true);
  expect(sysctls()).toBe(before);
});

it("offers its IPv6 address for a configuration, but beside an IPv4 address only if IPv6 is wanted", async () => {
  const offered = async (...named: string[]) =>
    (await actor.call("facts", named)).addresses.map(({ address }) => address);
  await expect.poll(() => offered(), { timeout: 10_000 }).toEqual([own]);
  expect(await actor.call("facts", [])).toMatchObject({ defaultDevice: "eth0" });
  host.ip("addr add 10.77.0.12/24 dev eth0");
  expect(await offered("203.0.113.0")).toEqual(["10.77.0.12"]);
  expect(await offered("2001:db8:f::")).toEqual(["10.77.0.12", own]);
});

it("offers an address with a label as one of its device", async () => {
  host.ip("addr add 10.77.0.111/24 dev eth0 label eth0:1");
  expect((await actor.call("facts", [])).addresses).toContainEqual(
    expect.objectContaining({ device: "eth0", address: "10.77.0.111" }),
  );
});
