import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { repositoryRoot } from "../../check/files.ts";
import { serveFake, socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../cluster/rpc/remap-samples.ts";

describe("the example of a gRPC client in Node.js", () => {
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
    const program = join(repositoryRoot, "examples/grpc-node/remap-phase.mjs");
    const env = { BATON_ENDPOINT: `${dead},${follower}` };
    expect(await promisify(execFile)(process.execPath, [program, "r1"], { env })).toEqual({
      stdout: "REMAP_PHASE_PREPARING\n",
      stderr: "",
    });
  });
});
