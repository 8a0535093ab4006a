/** All pages of tasks have the same order, so that a reader knows where to look. */
import { describe, expect, it } from "vitest";
import { outputsOf } from "./documented-commands.ts";
import { pageAt, proseOf } from "./pages.ts";

const taskPages = [
  ...["tutorial-pair", "tutorial-cluster", "installing", "floating", "kubernetes"],
  ...["lan", "edges", "routed", "aws", "openstack", "hetzner", "gateways", "by-hand", "high-availability"],
  ...["drain", "remaps", "gradual", "failover", "fleet", "aws-resize", "backup", "console"],
];

describe.each(taskPages.map((name) => pageAt(`docs/${name}.md`)))("$path", (page) => {
  it("says what you get, what you need, the steps, how to check them, and how to undo them", () => {
    const headings = [...proseOf(page).matchAll(/^## (.+\n)/gm)].map(([, heading]) => heading).join("");
    expect(headings).toMatch(/^What you get\nWhat you need\n(?:.+\n)+Check that it worked\nUndo\n/);
  });

  it("shows the output of a command", () => {
    expect(outputsOf(page)).not.toEqual([]);
  });
});
