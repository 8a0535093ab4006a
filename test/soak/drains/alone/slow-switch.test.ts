/** Remaps whose nodes get their orders at different times, as on overloaded hosts. The slow node needs a processor for its 30 ms. */
import { setTimeout as delay } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { serviceOf } from "../../../../services/lab/lab.ts";
import { pauseService, resumeService } from "../../../../services/lab/services.ts";
import { LabFixture, publicAddress } from "../../../system/lab-fixture.ts";
import { inFull } from "../../extent.ts";

const pauseMs = 450;
const runMs = 30;

describe("a remap with one slow node", { timeout: 600_000 }, () => {
  it.each(["direct", ...inFull("channel")])(
    "loses no connection that is opened meanwhile, with return %s",
    async (path) => {
      await using fixture = await LabFixture.start("slow-switch", { gateways: 2 });
      const client = fixture.client();

      /** Lets the service run only briefly at a time, until the signal aborts. */
      async function slowDown(name: string, signal: AbortSignal): Promise<void> {
        const service = serviceOf(fixture.lab, name);
        while (!signal.aborted) {
          await pauseService(fixture.lab, service, AbortSignal.timeout(10_000));
          await delay(pauseMs);
          resumeService(fixture.lab, service);
          await delay(runMs);
        }
      }

      for (const name of ["gateway-gw1", "agent-vm-a", "agent-vm-b"])
        for (const target of ["vm-b", "vm-a"]) {
          await client.visit(publicAddress, 20);
          const switched = new AbortController();
          const slow = slowDown(name, switched.signal);
          const { id } = await fixture
            .remap(target, "draining", "--return", path, "--linger", "200ms")
            .finally(() => switched.abort());
          await slow;
          const visits = await client.rest();
          expect
            .soft(
              visits.filter(({ failure }) => failure !== undefined),
              `${name}, to ${target}`,
            )
            .toEqual([]);
          await fixture.follow(id, ({ phase }) => phase === "completed", 90_000);
        }
    },
  );
});
