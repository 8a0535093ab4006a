/** The reference pages that have generated blocks. */
import type { Blocks } from "../generated-blocks.ts";
import { commandBlocks } from "./commands.ts";
import { configurationBlocks } from "./configuration.ts";
import { metricBlocks } from "./metrics.ts";

export const referencePages: readonly (readonly [path: string, blocks: () => Blocks | Promise<Blocks>])[] = [
  ["docs/reference/commands.md", commandBlocks],
  ["docs/reference/configuration.md", configurationBlocks],
  ["docs/reference/metrics.md", metricBlocks],
];
