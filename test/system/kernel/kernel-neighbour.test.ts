import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { FoundNeighbour, Neighbour } from "../../../src/host/kernel/routing/neighbour.ts";
import { Namespace } from "./namespace.ts";

interface Observed {
  before: FoundNeighbour | null;
  resolved: Neighbour;
  stale: FoundNeighbour;
  resolved6: Neighbour;
  permanent: boolean[];
}

describe("neighbours", () => {
  const linkAddress = "02:00:00:00:00:12";
  let namespace: Namespace;
  let peer: Namespace;
  let observed: Observed;

  beforeAll(async () => {
    namespace = new Namespace("nb-a");
    peer = new Namespace("nb-b");
    namespace.connect("eth0", "10.77.0.11/24", peer, "eth0", "10.77.0.12/24");
    peer.ip(`link set eth0 address ${linkAddress}`);
    namespace.ip("addr add fd77::11/64 dev eth0 nodad");
    peer.ip("addr add fd77::12/64 dev eth0 nodad");
    observed = await namespace.script("neighbour.script.ts");
  });
  afterAll(() => {
    namespace?.[Symbol.dispose]();
    peer?.[Symbol.dispose]();
  });

  it("are found when the kernel has resolved them, over IPv4 and IPv6", () => {
    expect(observed.before).toBeNull();
    expect(observed.resolved.linkAddress).toBe(linkAddress);
    expect(observed.resolved6.linkAddress).toBe(linkAddress);
  });

  it("that are stale are doubtful", () => {
    expect(observed.stale.state).toBe("doubtful");
  });

  it("can be set permanently, also twice", () => {
    expect(observed.permanent).toEqual([false, true]);
  });
});
