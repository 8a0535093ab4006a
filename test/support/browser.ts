/** Debian's Chromium, without a window and without calls to the outside. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";

export function launchBrowser(): Promise<Browser> {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic", "--no-proxy-server"] });
}

/** `faults` gets errors of scripts, violations of the content security policy, and requests to other hosts. */
export async function openPage(browser: Browser, url: string, faults: string[], timeoutMs: number): Promise<Page> {
  const page = await browser.newPage({ reducedMotion: "reduce", permissions: ["clipboard-read", "clipboard-write"] });
  page.setDefaultTimeout(timeoutMs);
  page.on("pageerror", (error) => faults.push(String(error)));
  page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && faults.push(line.text()));
  page.on("request", (request) => new URL(request.url()).origin !== new URL(url).origin && faults.push(request.url()));
  await page.goto(url);
  return page;
}

/** Waits until the text is visible. If it never is, the error quotes all text that `within` shows. */
export async function untilShown(text: string | RegExp, within: Page | Locator): Promise<void> {
  try {
    await within.getByText(text).first().waitFor();
  } catch (cause) {
    const shown = await ("page" in within ? within : within.locator("body")).allInnerTexts();
    throw new Error(`${text} is not shown, but: ${shown.join(" ").replaceAll(/\s+/g, " ")}`, { cause });
  }
}

/** Only if `SCREENSHOTS` names a directory. */
export async function saveScreenshot(page: Page, name: string): Promise<void> {
  const directory = process.env["SCREENSHOTS"];
  if (directory) await page.screenshot({ path: join(directory, `${name}.png`), fullPage: true });
}

/** Presses the button of the first command, and returns what the clipboard has then. */
export async function copyCommand(within: Locator): Promise<string> {
  await within.getByRole("button", { name: "Copy the command" }).first().click();
  await within.getByRole("button", { name: "Copied" }).first().waitFor();
  return await within.page().evaluate<string>("navigator.clipboard.readText()");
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
