/** All pages of tasks have the same order, so that a reader knows where to look. */
import { describe, expect, it } from "vitest";
import { outputsOf } from "./documented-commands.ts";
import { type Page, pageAt, proseOf } from "./pages.ts";

const taskPages = [
  ...["tutorial-pair", "tutorial-cluster", "installing", "floating", "kubernetes"],
  ...["lan", "edges", "routed", "aws", "openstack", "hetzner", "gateways", "by-hand", "high-availability"],
  ...[
    "drain",
    "keep-alive",
    "remaps",
    "gradual",
    "failover",
    "fleet",
    "autoscaling",
    "aws-resize",
    "backup",
    "console",
  ],
  ...["events", "logs", "subscribers", "security", "containers", "drivers"],
];
/** These show the output of a program, or link to that of `baton status`. */
const withoutCommandOutput = ["clients", "testing", "upgrading"];
const pageOf = (name: string): Page => pageAt(`docs/${name}.md`);

describe.each([...taskPages, ...withoutCommandOutput].map(pageOf))("$path", (page) => {
  it("says what you get, what you need, the steps, how to check them, and how to undo them", () => {
    const headings = [...proseOf(page).matchAll(/^## (.+\n)/gm)].map(([, heading]) => heading).join("");
    expect(headings).toMatch(/^What you get\nWhat you need\n(?:.+\n)+Check that it worked\nUndo\n/);
  });
});

it.each(taskPages.map(pageOf))("$path shows the output of a command", (page) => {
  expect(outputsOf(page)).not.toEqual([]);
});
