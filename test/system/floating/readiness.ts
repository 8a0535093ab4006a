/** Reads what `baton floating drain` reads at a host. */
import { join } from "node:path";
import { expect, vi } from "vitest";
import { type FloatingConfig, floatingConfigSchema } from "../../../src/floating/config.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { type DrainRequest, DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { readReadiness } from "../../../src/floating/planned/readiness.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { patiently } from "./databases.ts";
import type { Site } from "./site.ts";

export function configOf(site: Site, host: string): FloatingConfig {
  const loaded = loadConfig(floatingConfigSchema, join(site.directory(host), "agent.yaml"), {});
  if (!loaded.ok) throw new Error(loaded.errors.join("\n"));
  return loaded.value;
}

export async function untilReadiness(
  site: Site,
  host: string,
  expected: object,
  changes: Partial<DrainRequest> = {},
): Promise<void> {
  const config = configOf(site, host);
  const drainRequest = new DrainRequestFile(config).read();
  using kernelReader = within(site.inside(host).at(-1) ?? "", () => new FloatingKernelReader());
  await vi.waitFor(() => {
    const readiness = drainRequest && readReadiness(kernelReader, config.floating, { ...drainRequest, ...changes });
    expect(readiness, JSON.stringify(readiness)).toMatchObject(expected);
  }, patiently);
}
