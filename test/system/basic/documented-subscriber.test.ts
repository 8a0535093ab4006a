/** The NATS subscriber of docs/reference/events.md, on a server and a stream like the coordinators'. */
import { expect, it } from "vitest";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { remapStreamName, remapSubject } from "../../../src/coordinator/events/remap-feed.ts";
import { remapToText } from "../../../src/core/api/remap-json.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { repositoryRoot } from "../../check/files.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { RunningProgram } from "../../support/running-program.ts";
import { freshRemap } from "../../unit/cluster/rpc/remap-samples.ts";
import { blockWith } from "../../walkthrough/quotes.ts";

const waitMs = 30_000;

it("prints the newest state of each remap, then its changes", async () => {
  const signal = AbortSignal.timeout(waitMs);
  await using server = await startNatsServer();
  await using bus = connectBus({ servers: server.servers, name: "test" });
  const limits = { maxAgeMs: 3_600_000, maxBytes: 1_048_576, duplicateWindowMs: 120_000, replicas: 1 } as const;
  await bus.ensureStream({ name: remapStreamName, subjects: ["baton.remaps.*"], ...limits }, signal);
  const publish = async (phase: "preparing" | "arming" | "draining"): Promise<void> => {
    const data = new TextEncoder().encode(remapToText({ ...freshRemap, phase }));
    await bus.publish(remapSubject(freshRemap.id), data, { messageId: phase, signal });
  };
  await publish("preparing");
  await publish("arming");
  const text = blockWith("docs/reference/events.md", "BATON_REMAPS");
  await using program = new RunningProgram([process.execPath, "--input-type=module", "-e", text], {
    cwd: repositoryRoot,
    env: { BATON_NATS_SERVERS: server.servers.join(",") },
  });
  const lines = (count: number): Promise<unknown> =>
    waitFor(() => program.output.split("\n").length > count, { signal, timeoutMs: waitMs, what: `${count} lines` });
  await lines(1);
  await publish("draining");
  await lines(2);
  const phases = program.output
    .trimEnd()
    .split("\n")
    .map((line) => line.split(" ")[2]);
  expect(phases).toEqual(["arming", "draining"]);
});
