/** Debian's Chromium, without a window and without calls to the outside. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { type Browser, chromium, type Page } from "playwright-core";

export function launchBrowser(): Promise<Browser> {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic", "--no-proxy-server"] });
}

interface Violation {
  readonly id: string;
  readonly nodes: readonly { readonly html: string }[];
}

/** What axe-core finds in the page as it is now, of any severity. */
export async function accessibilityFaults(page: Page): Promise<readonly string[]> {
  if (await page.evaluate("typeof axe === 'undefined'"))
    await page.evaluate(readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8"));
  const run = "axe.run({ resultTypes: ['violations'], preload: false }).then((result) => result.violations)";
  const violations = await page.evaluate<readonly Violation[]>(run);
  return violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`);
}
