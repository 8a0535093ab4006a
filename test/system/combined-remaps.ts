/** A relay together with port mappings, affinity, and ports without a listener. Each test continues the one before. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import { greetOnce, readGreeting } from "./greetings.ts";
import { addressesOf, LabFixture, until } from "./lab-fixture.ts";
import { OriginalKernels, UnwantedPackets } from "./live-remap.ts";
import { drainMaxMs, forgetUdpClients, listedAddress, Sessions, webPorts } from "./sessions.ts";

export function combinedRemaps(family: "ipv4" | "ipv6"): void {
  const { publicAddress: to } = addressesOf[family];
  let fixture: LabFixture;
  let sessions: Sessions;
  let kernels: OriginalKernels;
  let unwanted: UnwantedPackets;
  const move = (target: string, ...more: string[]) => fixture.remap(target, "draining", "--udp-idle", "2s", ...more);
  const steer = (target: string, ...more: string[]) => move(target, "--steer", "source", ...more);
  const completed = ({ id }: RemapJson) => fixture.follow(id, ({ phase }) => phase === "completed", drainMaxMs);
  const node = async (host: string, script: string) =>
    (await fixture.exec(host, process.execPath, "-e", script)).trim();

  async function serverOfNew(client: string): Promise<string> {
    const host = family === "ipv6" ? `[${to}]` : to;
    return (await fixture.exec(client, "curl", "-sSm", "10", "--noproxy", "*", `http://${host}:8080/whoami`)).trim();
  }

  beforeAll(async () => {
    fixture = await LabFixture.start(`combined-${family}`, { family, instances: 3, clients: 3 });
    kernels = await OriginalKernels.read(fixture);
    unwanted = await UnwantedPackets.watch(fixture);
    sessions = new Sessions(fixture);
  });

  afterAll(async () => {
    await unwanted?.[Symbol.asyncDispose]();
    await fixture?.[Symbol.asyncDispose]();
  });

  it("keeps a relay's clients there, and serves ports at which only the relay listens (D22, S2)", async () => {
    const client = fixture.client();
    await client.open({ group: "session", kind: "echo", to, count: 3 });
    const remap = await steer("vm-b", "--affinity", "client", "--affinity-grace", "3s");
    expect([await serverOfNew("client1"), await serverOfNew("client2")]).toEqual(["vm-a", "vm-b"]);

    const listening = node("vm-a", greetOnce(6_100, "vm-a"));
    await until("the listener", 20_000, async () => (await fixture.exec("vm-a", "ss", "-Hltn")).includes(":6100"));
    expect(await node("client2", readGreeting(to, 6_100, 0))).toBe("vm-a");
    await listening;
    expect(await node("client2", readGreeting(to, 6_101, 0))).toBe("ECONNREFUSED");

    await client.close("session");
    expect(await serverOfNew("client1")).toBe("vm-a");
    expect(await completed(remap)).toMatchObject({ outcome: "completed", flows: { lost: 0, cut: 0 } });
    expect(await serverOfNew("client1")).toBe("vm-b");
  });

  it("keeps the clients of an earlier holder there when the address moves on behind the relay (D22)", async () => {
    const client = fixture.client();
    await client.open({ group: "behind", kind: "echo", to, count: 3 });
    const remap = await steer("vm-c", "--affinity", "client", "--affinity-grace", "1s");
    expect([await serverOfNew("client1"), await serverOfNew("client3")]).toEqual(["vm-b", "vm-c"]);
    await client.close("behind");
    await completed(remap);
    await completed(await move("vm-a"));
  });

  it("relays single ports with the gateway's maps unchanged, and hands them to the gateways (N5)", async () => {
    const maps = await fixture.nft("gw1", "list ruleset");
    await sessions.open("a", "vm-a");
    const first = await steer("vm-b", "--port", webPorts);
    await sessions.open("b", "vm-a", "vm-b");
    expect(await listedAddress(fixture)).toMatchObject({
      instance: "vm-a",
      ports: [{ relay: "vm-a" }, { relay: "vm-a" }],
    });
    expect(maps + (await fixture.nft("gw1", "list ruleset"))).not.toContain(addressesOf[family].privateOf["vm-b"]);
    await sessions.close("a");
    await completed(first);
    await completed(await move("vm-b", "--port", webPorts));
    await sessions.expectProgress();
  });

  it("relays the rest of an address to the instance that has its ports, and leaves nothing behind (N5)", async () => {
    await sessions.open("before", "vm-a", "vm-b");
    const rest = await steer("vm-b");
    await sessions.open("after", "vm-b");
    await Promise.all(["b", "before"].map((group) => sessions.close(group)));
    await completed(rest);
    await sessions.close("after");
    await completed(await move("vm-a"));
    await completed(await move("vm-a", "--port", webPorts));
    await unwanted.expectNone();
    await forgetUdpClients(fixture);
    await kernels.expectRestored();
  });
}
