/** Replaces a service of a lab by that of a released version. */
import { join } from "node:path";
import { expect } from "vitest";
import { tryCommand } from "../../services/lab/command.ts";
import type { Checkout } from "../support/checkout.ts";
import type { OperatedLab } from "./operated-lab.ts";

export async function startReleased(lab: OperatedLab, { root }: Checkout, service: string): Promise<void> {
  for (const verb of ["stop", "start"]) {
    const args = [join(root, "services/lab/main.ts"), verb, service, "--name", lab.fixture.lab.plan.options.name];
    expect(await tryCommand(process.execPath, args, { timeoutMs: 120_000 })).toMatchObject({ code: 0 });
  }
  for (const instance of ["vm-a", "vm-b"]) await lab.connected(instance);
}
