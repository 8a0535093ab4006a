/** Edges that are unlike baton's gateways. Each test replaces a part of the gateways' edge. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { edges } from "../../../../src/core/remap/edges/edges.ts";
import { publicA } from "../../../support/fake-cluster.ts";
import { openWatched } from "../../../support/watched-cluster.ts";

afterEach(() => void vi.restoreAllMocks());

const asking = { waits: [{ node: "provider", what: "to move the address", kind: "node" as const }] };

describe("an edge", () => {
  it("may flip long after it was asked, and the source keeps its return path until then (O3)", async () => {
    const cluster = await openWatched();
    const flip = vi.spyOn(edges.gateways, "flip").mockReturnValue(asking);
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "switching");
    await cluster.tick(120_000);
    await cluster.settle();
    expect(cluster.remap(id)).toMatchObject({ phase: "switching", waitingFor: [{ node: "provider" }] });
    expect(cluster.node("vm-a").agentState?.addresses).toMatchObject([{ egress: { kind: "armed" } }]);
    flip.mockRestore();
    await cluster.until(() => cluster.remap(id).phase === "draining");
  });

  it("may refuse the flip, which restores every state (R3)", async () => {
    const cluster = await openWatched();
    const before = cluster.wanted();
    const { orders } = edges.gateways;
    vi.spyOn(edges.gateways, "orders").mockImplementation((remaps) => orders({ ...remaps, flipped: [] }));
    const flip = vi.spyOn(edges.gateways, "flip").mockReturnValue(asking);
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "switching");
    const refusal = { code: "UNSUPPORTED", message: "the address is locked" } as const;
    flip.mockReturnValue({ refusal });
    await cluster.until(() => cluster.remap(id).phase === "aborted");
    await cluster.settle();
    expect(cluster.remap(id).error).toEqual(refusal);
    expect(cluster.wanted()).toEqual(before);
  });

  it("may leave the proof of the channel to an agent (O5)", async () => {
    const cluster = await openWatched();
    vi.spyOn(edges.gateways, "proofSenders").mockImplementation(({ agents }, { target }) =>
      [...agents.values()].filter(({ name }) => name === target),
    );
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.settle();
    expect(cluster.remap(id)).toMatchObject({ phase: "preparing", waitingFor: [{ node: "vm-b" }] });
    cluster.node("vm-b").noteProof(`${id}.proof.1.direct`, "vm-b", 1500);
    await cluster.until(() => cluster.remap(id).phase === "draining");
    expect(cluster.remap(id).channel?.provenMtu).toBe(1500);
  });
});
