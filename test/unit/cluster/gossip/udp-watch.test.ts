import { describe, expect, it } from "vitest";
import { metadataBytesMax } from "../../../../src/cluster/gossip/member.ts";
import { decodeMetadata, encodeMetadata } from "../../../../src/cluster/gossip/metadata.ts";
import { type Unreached, unreachedMax } from "../../../../src/core/api/reach.ts";
import { profileOf, SmallCluster } from "./small-cluster.ts";

const blockedAt = (cluster: SmallCluster) => cluster.nodes.map(({ machine }) => machine.udpBlocked);

describe("blocked UDP", () => {
  it.each([2, 4])("is named by both ends in a cluster of %i, until the repair", (count) => {
    const cluster = SmallCluster.settled(count);
    cluster.cut(0, 1, ["udp"]);
    cluster.run(25_000);
    expect(blockedAt(cluster)).toEqual([[profileOf(1).address], [profileOf(0).address], [], []].slice(0, count));
    cluster.heal();
    cluster.run(3_000);
    expect(blockedAt(cluster).flat()).toEqual([]);
  });

  it("is not blamed for a short loss, a pause or a death", () => {
    const cluster = SmallCluster.settled(4);
    const isNamed = (): boolean => cluster.node(0).machine.udpBlocked.length > 0;
    cluster.cut(0, 1, ["udp"]);
    cluster.cut(0, 3, ["udp"]);
    expect(cluster.runUntil(isNamed, 6_000)).toBeUndefined();
    cluster.heal();
    cluster.pause(2);
    cluster.kill(3);
    expect(cluster.runUntil(isNamed, 40_000)).toBeUndefined();
  });
});

describe("the metadata of a member that can't reach services", () => {
  const unreached = Array.from(
    { length: unreachedMax },
    (_, index): Unreached => ({ service: "tracker", endpoint: `[fd00:1:2:3::${index}]:7410`, fault: "refused" }),
  );

  it.each([undefined, "the disk is full"])("has as many of them as fit beside the trouble %s", (trouble) => {
    const own = { roles: ["tracker"], services: { grpc: "10.0.0.1:7410" }, labels: {}, release: "0.7.0" } as const;
    const encoded = encodeMetadata({ ...own, trouble, unreached });
    if (!encoded.ok) throw new Error(encoded.message);
    const decoded = decodeMetadata(encoded.bytes);
    const count = decoded.unreached?.length ?? 0;
    expect([encoded.bytes.length <= metadataBytesMax, count > 8]).toEqual([true, true]);
    expect(decoded).toEqual({ ...own, hosting: "ready", trouble, unreached: unreached.slice(0, count) });
  });
});
