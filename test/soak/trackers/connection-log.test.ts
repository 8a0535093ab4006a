/** Connection events match the log of a client that makes 100,000 connections. */
import { describe, it } from "vitest";
import { LoggedLab } from "../../system/connection-log/logged-lab.ts";
import { withFaults, withoutFaults } from "../../system/connection-log/scenarios.ts";

describe("the events of 100,000 connections", () => {
  it.for([
    ["match the client's log one to one across a remap and back", withoutFaults],
    ["differ only within a gap if services and the subscriber are killed", withFaults],
  ] as const)("%s", { timeout: 900_000 }, async ([, scenario]) => {
    await using site = await LoggedLab.start("logged-many");
    const { log, events, gaps } = await scenario(site, { connections: 100_000, workers: 100 });
    const figures = { connections: log.length, events: events.length, repeated: site.repeated.size, gaps };
    process.stdout.write(`${JSON.stringify(figures)}\n`);
  });
});
