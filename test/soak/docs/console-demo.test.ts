/** `baton demo --console`, as a newcomer uses it. */
import { expect, it } from "vitest";
import { existingNamespaces } from "../../../services/lab/network.ts";
import { launchBrowser } from "../../support/browser.ts";
import { startConsoleDemo } from "../../support/console-demo.ts";

it("the console's demo moves an address by two clicks, breaks no connection, and removes its lab", {
  timeout: 400_000,
}, async () => {
  {
    await using demo = await startConsoleDemo();
    await using browser = await launchBrowser();
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    await page.goto(demo.url);
    await page.getByRole("button", { name: "Move an address of vm-a" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Move" }).click();
    await page.getByText("The address has moved to vm-c, and vm-a has finished its connections.").waitFor();
    await expect.poll(demo.output, { timeout: 30_000 }).toMatch(/ 0 at vm-a, 0 at vm-b, 120 at vm-c\. Broken: 0\.\n$/);
  }
  expect(existingNamespaces("baton-demo-console")).toEqual([]);
});
