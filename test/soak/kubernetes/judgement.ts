/** Compares what an event did to the flows with the chart and without it. Pure. */
import { type Flow, isBroken, isUdp } from "../../kubernetes/traffic.ts";
import type { Outcome } from "./events.ts";

/** For each measure: the flows that it is about, and those of them that it counts. */
const measures: Readonly<Record<string, readonly [(flow: Flow) => boolean, (flow: Flow) => boolean]>> = {
  tcp: [(flow) => !isUdp(flow) && flow.kind !== "new", isBroken],
  udp: [({ kind }) => kind === "udp", isBroken],
  new: [({ kind, pod }) => kind === "new" && pod !== "", isBroken],
  "new udp": [({ kind, pod }) => kind === "new udp" && pod !== "", isBroken],
  hung: [(flow) => !isUdp(flow), ({ failure = "" }) => /no FIN|did not answer/.test(failure)],
};

/** Hashes and timing decide which flows an event hits. The variance of such a count is at most the count. */
const isMoreThanChance = (count: number, control: number): boolean => count - control > 3 * Math.sqrt(count + control);

const byService = ({ flows }: Outcome): Map<string, Flow[]> => Map.groupBy(flows, ({ service }) => service.name);

export function brokenNeedlessly({ flows, isDoomed }: Outcome): Flow[] {
  return flows.filter((flow) => isBroken(flow) && isDoomed?.(flow) !== true);
}

export function worseThan(subject: Outcome, control: Outcome): string[] {
  return [...byService(subject)].flatMap(([service, flows]) =>
    Object.entries(measures).flatMap(([measure, [isAbout, counts]]) => {
      const [own = 0, other = 0] = [flows, byService(control).get(service) ?? []].map(
        (all) => all.filter(isAbout).filter(counts).length,
      );
      return isMoreThanChance(own, other) ? [`${service}, ${measure}: ${own} with the chart, ${other} without`] : [];
    }),
  );
}

/** A line for each Service. */
export function figures(outcome: Outcome): string[] {
  return [...byService(outcome)].map(([service, flows]) => {
    const shares = Object.entries(measures).flatMap(([measure, [isAbout, counts]]) => {
      const about = flows.filter(isAbout);
      return about.length === 0 ? [] : [`${measure} ${about.filter(counts).length}/${about.length}`];
    });
    const longest = (some: Flow[]) => Math.round(Math.max(0, ...some.map(({ waitedMs }) => waitedMs)));
    const tcp = flows.filter((flow) => !isUdp(flow));
    const [slowest] = tcp.toSorted((a, b) => b.waitedMs - a.waitedMs);
    const waits = `TCP ${longest(tcp)} (${slowest?.failure ?? "not broken"}), UDP ${longest(flows.filter(isUdp))}`;
    const unopened = flows.filter(({ pod }) => pod === "").length;
    return `${service.padEnd(16)} ${shares.join(", ")}, unopened ${unopened}; longest wait in ms: ${waits}`;
  });
}
