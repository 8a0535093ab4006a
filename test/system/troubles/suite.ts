/** Runs rows of the table one after the other in one cluster. The row after a failed one gets a new cluster. */
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasLoopDevices } from "../power/disk.ts";
import { faketimeLibrary } from "./host-clock.ts";
import { runRow } from "./row.ts";
import { Site } from "./site.ts";
import { troubles } from "./table.ts";
import { roles } from "./trouble.ts";

/** Only the soak judges the time, because no test in CI may depend on the machine's speed. */
const recoveryMaxMs = 60_000;
const rowTimeoutMs = 900_000;

export function describeTroubles(controlHosts: 1 | 3, extent: "ci" | "soak"): void {
  const canRun = newNatsServer && hasLoopDevices && faketimeLibrary !== undefined;
  const title = `a cluster with ${controlHosts === 1 ? "one control host" : "three control hosts"} recovers from`;
  describe.skipIf(!canRun)(title, { timeout: rowTimeoutMs }, () => {
    let site: Site | undefined;
    afterAll(() => site?.[Symbol.asyncDispose]());

    for (const trouble of troubles.filter(({ controlHostsMin = 1 }) => controlHosts >= controlHostsMin))
      for (const role of (trouble.roles ?? roles).filter((one) => extent === "soak" || one === trouble.roleInCi))
        it(`${trouble.name} at the ${role}`, async () => {
          site ??= await Site.start(controlHosts);
          const recoveryMs = await runRow(site, trouble, role).catch(async (error: unknown) => {
            await using failed = site;
            site = undefined;
            console.log(`${String(error)}\nThe logs are in ${failed && keepLogs(failed)}`);
            throw error;
          });
          console.log(`${trouble.name} at the ${role}: recovered after ${recoveryMs} ms`);
          if (extent === "soak") expect(recoveryMs).toBeLessThan(recoveryMaxMs);
        });
  });
}

export function keepLogs({ cluster }: Site): string {
  const directory = mkdtempSync(join(tmpdir(), "baton-trouble-logs-"));
  for (const [name, text] of cluster.logs()) writeFileSync(join(directory, `${name}.log`), text);
  return directory;
}
