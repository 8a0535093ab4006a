import { describe, expect, it } from "vitest";
import { remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { DocumentedProgram } from "../../support/documented-program.ts";
import { serveFake, socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../cluster/rpc/remap-samples.ts";

describe("the gRPC client of docs/reference/grpc.md", () => {
  it("skips an unreachable coordinator, follows another one to the leader, and prints its answer", async () => {
    using directory = socketDirectory();
    const [dead, follower, leader] = ["dead", "follower", "leader"].map((name) => directory.endpoint(name));
    await using _leader = await serveFake(leader ?? "", {
      get: async () => ({ ok: true, value: remapToProto(freshRemap) }),
    });
    await using _follower = await serveFake(follower ?? "", {
      get: async () => ({
        ok: false,
        error: { code: "NOT_LEADER", message: "not the leader", details: { leader: leader ?? "" } },
      }),
    });
    using program = new DocumentedProgram("docs/reference/grpc.md", "remap-phase.mjs", ["r1"], {
      BATON_ENDPOINT: `${dead},${follower}`,
    });
    expect({ code: await program.ended, output: program.output }).toEqual({
      code: 0,
      output: "REMAP_PHASE_PREPARING\n",
    });
  });
});
