import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { DesiredStateOf } from "../../../src/cluster/rpc/codec/desired-state.ts";
import type { GatewayState } from "../../../src/core/node/state.ts";
import { GatewayStateDisk } from "../../../src/gateway/state-disk.ts";
import { after, before, retiring } from "../host/dataplane/gateway-states.ts";

let directory: string;
let file: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-state-"));
  file = join(directory, "gateway.state");
});
afterEach(() => rmSync(directory, { recursive: true }));

function desired(generation: bigint, state: GatewayState): DesiredStateOf<"gateway"> {
  return { kind: "gateway", fence: { term: 1n, leader: "c1", generation, digest: "ab".repeat(32) }, state };
}

describe("a gateway's state on disk", () => {
  test("is the newest one, also if only changes were written", async () => {
    const disk = new GatewayStateDisk(file);
    await disk.write(desired(1n, before));
    const whole = statSync(file).mtimeMs;
    await disk.write(desired(2n, after));
    await disk.write(desired(3n, retiring));
    expect(statSync(file).mtimeMs).toBe(whole);
    expect(await new GatewayStateDisk(file).read()).toEqual({ kind: "found", value: desired(3n, retiring) });
  });

  test("is in the one file that version 0.1.0 reads after a merge", async () => {
    const disk = new GatewayStateDisk(file);
    await disk.write(desired(1n, before));
    await disk.write(desired(2n, after));
    await disk.merge();
    expect(readdirSync(directory)).toEqual(["gateway.state"]);
    expect(await new GatewayStateDisk(file).read()).toEqual({ kind: "found", value: desired(2n, after) });
  });

  test("survives a crash while a change is being written", async () => {
    const disk = new GatewayStateDisk(file);
    await disk.write(desired(1n, before));
    await disk.write(desired(2n, after));
    appendFileSync(`${file}.changes`, Buffer.alloc(50, 1));
    expect(await new GatewayStateDisk(file).read()).toEqual({ kind: "found", value: desired(2n, after) });
  });

  test("does not take changes that an earlier run has left", async () => {
    const first = new GatewayStateDisk(file);
    await first.write(desired(1n, before));
    await first.write(desired(2n, after));
    const left = `${file}.changes`;
    const bytes = readFileSync(left);
    await new GatewayStateDisk(file).write(desired(7n, retiring));
    appendFileSync(left, bytes);
    expect(await new GatewayStateDisk(file).read()).toEqual({ kind: "found", value: desired(7n, retiring) });
  });
});
