/** A test cluster for the tests of one suite. */
import { beforeAll, beforeEach } from "vitest";
import type { ProxyMode } from "./cluster.ts";
import { Site } from "./site.ts";

/** Includes a build of the image. */
const startTimeoutMs = 900_000;

export function useSite(mode: ProxyMode): () => Site {
  let site: Site;
  beforeAll(async () => {
    site = await Site.start(mode);
    return () => site[Symbol.asyncDispose]();
  }, startTimeoutMs);
  beforeEach(({ onTestFailed }) => onTestFailed(() => site.cluster.keepLogs()));
  return () => site;
}
