import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { BuildProgress } from "../../../../src/sdk/testing/build-progress.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";

it("shows each step of a build and its last line, and gives up only after ten silent minutes", async () => {
  using clock = new SimulatedClock();
  const told: string[] = [];
  using progress = new BuildProgress(clock, (text) => told.push(text));
  const docker = new PassThrough();
  const followed = progress.follow(docker);
  const print = async (stream: string, silentMs: number): Promise<void> => {
    docker.write(`${JSON.stringify({ stream })}\r\n`);
    await nextTurn();
    await clock.advance(silentMs);
  };

  await print("Step 7/30 : RUN npm ci   && true", 0);
  await print("\u001b[91mnpm http fetch GET 200 zod\n\u001b[0m", 15_000);
  expect(told).toEqual(["step 7 of 30: RUN npm ci && true", "this has run for 15 s: npm http fetch GET 200 zod"]);
  await print("npm http fetch GET 200 yaml\n", 590_000);
  expect(progress.signal.aborted).toBe(false);
  await clock.advance(30_000);
  expect(progress.signal.reason.message).toMatch(/nothing for 10 minutes at "step 7 of 30: .*GET 200 yaml\n$/s);

  docker.end(JSON.stringify({ error: "exit code 1" }));
  await expect(followed).rejects.toThrow(/^exit code 1\nStep 7/);
});
