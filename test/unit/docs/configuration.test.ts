/** docs/reference/configuration.md lists the settings that the services accept, with their types and defaults. */
import { describe, expect, it } from "vitest";
import type { z } from "zod";
import { trackerConfigSchema } from "../../../services/tracker/config.ts";
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { floatingConfigSchema } from "../../../src/floating/config.ts";
import { gatewayConfigSchema } from "../../../src/gateway/config.ts";
import { kubernetesConfigSchema } from "../../../src/kubernetes/config.ts";
import { codeIn, pageAt, rowsBelow } from "./pages.ts";
import { type Setting, settingsOf } from "./settings.ts";

const page = pageAt("docs/reference/configuration.md");

/** Sections that several services have; an agent has them within `hosting`. */
const shared = ["gossip", "stream", "rebuild"];

const services: readonly (readonly [string, z.ZodType, readonly string[]])[] = [
  ["agent", agentConfigSchema, ["Agent", "Trackers beside agents", ...shared.map((name) => `Section ${name}`)]],
  ["floating agent", floatingConfigSchema, ["Agent with floating addresses"]],
  ["Kubernetes agent", kubernetesConfigSchema, ["Agent in Kubernetes"]],
  ["gateway", gatewayConfigSchema, ["Gateway"]],
  ["tracker", trackerConfigSchema, ["Tracker", ...shared.map((name) => `Section ${name}`)]],
  ["coordinator", coordinatorConfigSchema, ["Coordinator", "Section gossip"]],
];

const rowOf = ({ path, type, fallback }: Setting): string => `| \`${path}\` | ${type} | ${fallback} |`;

describe("docs/reference/configuration.md", () => {
  it.each(services)("has a row for every setting of the %s, and no other", (service, schema, headings) => {
    const common = rowsBelow(page, "Common settings")
      .filter(([, names = ""]) => names.split(", ").includes(service))
      .map(([name, , ...cells]) => [name, ...cells]);
    const rows = [...common, ...headings.flatMap((heading) => rowsBelow(page, heading))];
    const documented = rows.map(([name, type = "", fallback = ""]) => rowOf({ path: codeIn(name), type, fallback }));
    const settings = settingsOf(schema).map((setting) => ({ ...setting, path: sharedPath(setting.path) }));
    expect(documented.toSorted()).toEqual(settings.map(rowOf).toSorted());
    expect(rows.filter((cells) => (cells.at(-1) ?? "").length < 10)).toEqual([]);
  });
});

function sharedPath(path: string): string {
  const [first, section = ""] = path.split(".");
  return first === "hosting" && shared.includes(section) ? path.slice("hosting.".length) : path;
}
