/** Replaces a service of a lab by that of a released version. */
import { join } from "node:path";
import { expect } from "vitest";
import { tryCommand } from "../../services/lab/command.ts";
import { serviceOf } from "../../services/lab/lab.ts";
import { serviceState } from "../../services/lab/services.ts";
import type { Checkout } from "../support/checkout.ts";
import type { OperatedLab } from "./operated-lab.ts";

function labArguments(lab: OperatedLab, { root }: Checkout, verb: string, service: string): string[] {
  return [join(root, "services/lab/main.ts"), verb, service, "--name", lab.fixture.lab.plan.options.name];
}

export async function startReleased(lab: OperatedLab, released: Checkout, service: string): Promise<void> {
  const isRunning = serviceState(lab.fixture.lab, serviceOf(lab.fixture.lab, service)) === "running";
  for (const verb of isRunning ? ["stop", "start"] : ["start"]) {
    const args = labArguments(lab, released, verb, service);
    const { code, stderr } = await tryCommand(process.execPath, args, { timeoutMs: 120_000 });
    expect(code, stderr).toBe(0);
  }
  for (const instance of ["vm-a", "vm-b"]) await lab.connected(instance);
}
