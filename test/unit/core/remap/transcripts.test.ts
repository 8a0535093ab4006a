/** The scenarios in the folder `scenarios`. `vitest run --update` writes their output, and `git diff` shows what has changed. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { transcriptOf } from "./transcript.ts";

const folder = join(import.meta.dirname, "scenarios");

describe("every node gets the recorded orders, in the recorded order (O1, O2, O3, O4)", () => {
  it.each(readdirSync(folder))("in %s", async (name) => {
    const path = join(folder, name);
    await expect(await transcriptOf(readFileSync(path, "utf8"))).toMatchFileSnapshot(path);
  });
});
