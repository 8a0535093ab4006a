/** Remaps that start together or not at all, at real coordinators in simulated time. */
import { describe, expect, it } from "vitest";
import { ip, publicA, publicB } from "../../support/fake-cluster.ts";
import {
  allRemaps,
  answerTo,
  crashAfterRecords,
  holders,
  remapRequest,
  storedKeys,
  twoAddresses,
} from "../../support/simulated-requests.ts";

const both = [remapRequest(publicA, "vm-b"), remapRequest(publicB, "vm-b")];

describe("several remaps in one request (R19)", () => {
  it("get different private addresses, and are started once if the request is repeated", async () => {
    const cluster = await twoAddresses();
    const first = await cluster.ask((leader) => leader.createRemaps(both));
    const again = await cluster.ask((leader) => leader.createRemaps(both));
    expect(first.map(({ targetPrivate }) => targetPrivate)).toEqual(["10.77.0.12", "10.77.0.112"]);
    expect(again.map(({ id }) => id)).toEqual(first.map(({ id }) => id));
    await cluster.clock.advance(3_000);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("are all refused if the target has room for each but not for both, and reserve nothing", async () => {
    const cluster = await twoAddresses();
    await cluster.ask((leader) => leader.addAddress({ address: ip("203.0.113.12"), instance: "vm-b" }, "test"));
    expect(await answerTo(cluster, (leader) => leader.createRemaps(both))).toMatchObject({
      error: { code: "NO_FREE_PRIVATE", details: { address: publicB } },
    });
    expect(storedKeys(cluster, "remap.")).toEqual([]);
    await cluster.ask((leader) => leader.createRemap(remapRequest(publicB, "vm-b")));
  });

  it("do not start if the leader crashes between their records, and start when the request is repeated", async () => {
    const cluster = await twoAddresses();
    const crashing = crashAfterRecords(cluster, 1);
    void (await cluster.leader()).coordinator.createRemaps(both);
    await cluster.clock.until("the crash", () => crashing.hasCrashed);
    for (const agent of cluster.agents) agent.onApply = () => expect(agent.agentState?.links).toEqual([]);
    await cluster.leader();
    await cluster.clock.advance(3_000);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "aborted", error: { code: "STORE_UNAVAILABLE" } }]);
    expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
    for (const agent of cluster.agents) agent.onApply = undefined;
    await cluster.ask((leader) => leader.createRemaps(both));
    await cluster.clock.advance(3_000);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("do not start if the missing record arrives after the next leader has aborted the others (R13)", async () => {
    const cluster = await twoAddresses();
    const write = cluster.store.write.bind(cluster.store);
    let late: (() => void) | undefined;
    const leader = await cluster.leader();
    cluster.store.write = (key, value): void => {
      const isSecond = late === undefined && key.startsWith("remap.") && storedKeys(cluster, "remap.").length === 1;
      if (!isSecond) return void write(key, value);
      late = () => write(key, value);
      leader.crash();
    };
    void leader.coordinator.createRemaps(both);
    const arrive = await cluster.clock.until("the crash", () => late);
    await cluster.leader();
    arrive();
    await cluster.clock.advance(10_000);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "aborted" }, { phase: "aborted" }]);
  });

  it("do not start if their records arrive after the next leader has given away their private addresses (R13)", async () => {
    const cluster = await twoAddresses();
    const write = cluster.store.write.bind(cluster.store);
    const late: (() => void)[] = [];
    const leader = await cluster.leader();
    cluster.store.write = (key, value): void => {
      if (late.length > 0 || !key.startsWith("remap.")) return void write(key, value);
      late.push(() => write(key, value));
      leader.crash();
    };
    void leader.coordinator.createRemap(remapRequest(publicA, "vm-b"));
    const arrive = await cluster.clock.until("the crash", () => late[0]);
    await cluster.ask((next) => next.createRemap(remapRequest(publicB, "vm-b")));
    await cluster.clock.advance(3_000);
    arrive();
    await cluster.clock.advance(10_000);
    expect(await allRemaps(cluster)).toContainEqual(
      expect.objectContaining({ address: publicA, error: expect.objectContaining({ code: "STORE_UNAVAILABLE" }) }),
    );
    expect(await cluster.ask((next) => next.createRemap(remapRequest(publicA, "vm-b")))).toMatchObject({
      targetPrivate: "10.77.0.112",
    });
  });

  it.each([2, 3, 4])("all go on if the leader crashes after %i records", async (records) => {
    const cluster = await twoAddresses();
    const crashing = crashAfterRecords(cluster, records);
    void (await cluster.leader()).coordinator.createRemaps(both);
    await cluster.clock.until("the crash", () => crashing.hasCrashed);
    await cluster.leader();
    await cluster.clock.advance(3_000);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "completed" }, { phase: "completed" }]);
  });
});
