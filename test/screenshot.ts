/** `npm run screenshot`: moves an address in the console's demo, and saves the picture that the README shows. */
import { join } from "node:path";
import { repositoryRoot } from "./check/files.ts";
import { launchBrowser } from "./support/browser.ts";
import { startConsoleDemo } from "./support/console-demo.ts";

const path = join(repositoryRoot, "docs/console.png");

await using demo = await startConsoleDemo();
await using browser = await launchBrowser();
const page = await browser.newPage({ viewport: { width: 1180, height: 1000 }, deviceScaleFactor: 1.5 });
page.setDefaultTimeout(60_000);
await page.goto(demo.url);
await page.getByRole("button", { name: "Move an address of vm-a" }).click();
await page.getByRole("dialog").getByRole("button", { name: "Move" }).click();
await page.getByText(/^[34]\d old connections open$/).waitFor();
const last = await page.getByRole("region", { name: "What it waits for" }).boundingBox();
const height = (last?.y ?? 0) + (last?.height ?? 0) + 12;
await page.screenshot({ path, fullPage: true, clip: { x: 0, y: 0, width: 1180, height } });
process.stdout.write(`saved ${path}\n`);
