/** What a command reads about the clients of an address that has just returned, while the peer's last report still claims it. */
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { AddressClients } from "../../../src/floating/clients/address-clients.ts";
import { ClientWatch } from "../../../src/floating/clients/client-watch.ts";
import { evidenceFile, readClientEvidence } from "../../../src/floating/clients/evidence-file.ts";
import { Roles } from "../../../src/floating/roles.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const address = "10.0.1.100" as IpAddress;
const addresses = [{ address, peers: [] }];

it("does not take the drain's judgement for that of the return, unless the peer keeps the address", async () => {
  // The drain before was served. The return has no outcome yet.
  const conclude = vi.spyOn(AddressClients.prototype, "conclude").mockImplementation(({ isHolder }) => ({
    judgement: { findings: [], otherwise: isHolder ? "pending" : "served" },
  }));
  onTestFinished(() => conclude.mockRestore());
  using directory = mkdtempDisposableSync(join(tmpdir(), "baton-returned-"));
  const [settings, clock] = [{ stateDirectory: directory.path }, new SimulatedClock()];
  let isHeld = false;
  const kernelReader = {
    holds: () => isHeld,
    bypassed: (held: unknown) => held,
    addressesIn: () => [],
    devices: () => [],
    netfilter: { dump: () => [] },
    diag: { dump: () => [], stream: () => [] },
    counting: () => ({ next: () => ({ done: true, value: new Map([[address, { total: 1 }]]) }) }),
  };
  const roles = new Roles(kernelReader as never, () => addresses as never, clock);
  using watch = new ClientWatch({
    kernelReader,
    roles,
    plans: { has: () => true },
    file: evidenceFile(settings),
    clock,
  } as never);
  const outcomeAfter = async (ms: number) => {
    await clock.advance(ms);
    roles.update(true);
    watch.tick({ addresses, peers: [] } as never, false);
    return readClientEvidence(settings, kernelReader)[0]?.outcome;
  };
  expect(await outcomeAfter(0)).toBe("served");
  isHeld = true;
  expect(await outcomeAfter(1_000)).toBe("pending");
  expect(await outcomeAfter(3_000)).toBe("served");
});
