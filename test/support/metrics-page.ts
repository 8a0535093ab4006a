/** The metrics that docs/reference/metrics.md lists for a service. */
import { readFileSync } from "node:fs";

export interface DocumentedMetric {
  readonly name: string;
  readonly labels: readonly string[];
  readonly type: string;
}

const sections = {
  agent: ["Agent"],
  "hosting agent": ["Agent", "Hosting agent", "Gossip"],
  "floating agent": ["Agent with floating addresses"],
  "Kubernetes agent": ["Agent in Kubernetes"],
  gateway: ["Gateway"],
  tracker: ["Tracker", "Gossip"],
  coordinator: ["Coordinator", "Gossip"],
} as const;

export type MeasuredService = keyof typeof sections;
export const measuredServices = Object.keys(sections) as MeasuredService[];

const rowPattern = /^\| `(baton_[a-z_]+)(?:\{([a-z_, ]+)\})?` \| (gauge|counter|histogram) \|/gm;

export function documentedMetrics(service: MeasuredService): DocumentedMetric[] {
  const page = readFileSync(new URL("../../docs/reference/metrics.md", import.meta.url), "utf8");
  return sections[service].flatMap((heading) => {
    const [, section = ""] = page.split(`\n## ${heading}\n`);
    const [own = ""] = section.split("\n## ");
    return [...own.matchAll(rowPattern)].map(([, name = "", labels = "", type = ""]) => ({
      name,
      labels: labels.split(", ").filter((label) => label !== ""),
      type,
    }));
  });
}
