/** compose.yaml, with the commands of docs/setup/containers.md. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { composeDown, composeUp, firstRemap } from "../../walkthrough/composing.ts";
import { retry, run } from "../../walkthrough/step.ts";
import type { Terminal } from "../../walkthrough/terminal.ts";
import { composeTerminal } from "../compose-terminal.ts";
import { docker, leftovers } from "../docker.ts";

describe("compose.yaml", () => {
  let terminal: Terminal;
  const inCoordinator = "docker compose exec coordinator-2";

  beforeAll(async () => {
    terminal = await composeTerminal();
    await terminal.perform(composeUp);
  });

  afterAll(async () => {
    await terminal.perform(composeDown);
    await terminal[Symbol.asyncDispose]();
    expect(await leftovers()).toEqual([]);
  });

  it("starts a cluster in which every container is healthy", async () => {
    const states = (await docker("ps", "--format", "{{.Status}}")).split("\n");
    expect(states).toEqual(Array.from({ length: 15 }, () => expect.stringContaining("(healthy)")));
  });

  it("moves the address while the client's connection lives", async () => {
    for (const step of firstRemap) await terminal.perform(step);
  });

  it("has all trackers and coordinators as members, and accepts no client without a certificate", async () => {
    await terminal.perform(
      retry(`${inCoordinator} baton cluster members | grep -E "^(tracker|coordinator)-" | grep -c alive`, /^5$/),
    );
    await terminal.perform(run(`! ${inCoordinator} baton addresses --endpoint 10.78.0.91:7400`, /TLS|certificate/));
  });
});
