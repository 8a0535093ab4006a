/** Reads what `baton floating drain` reads at a host. */
import { join } from "node:path";
import { expect, vi } from "vitest";
import { Census } from "../../../src/floating/census.ts";
import { type FloatingConfig, floatingConfigSchema } from "../../../src/floating/config.ts";
import { readReadiness } from "../../../src/floating/planned/readiness.ts";
import { WishFile } from "../../../src/floating/planned/wish.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { patiently } from "./databases.ts";
import type { Site } from "./site.ts";

export function configOf(site: Site, host: string): FloatingConfig {
  const loaded = loadConfig(floatingConfigSchema, join(site.directory(host), "agent.yaml"), {});
  if (!loaded.ok) throw new Error(loaded.errors.join("\n"));
  return loaded.value;
}

export async function untilReadiness(site: Site, host: string, expected: object): Promise<void> {
  const config = configOf(site, host);
  const wish = new WishFile(config).read();
  using census = within(site.inside(host).at(-1) ?? "", () => new Census());
  await vi.waitFor(() => {
    const readiness = wish && readReadiness(census, config.floating, wish);
    expect(readiness, JSON.stringify(readiness)).toMatchObject(expected);
  }, patiently);
}
