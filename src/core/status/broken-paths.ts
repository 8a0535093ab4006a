/** The broken paths that no other finding explains. Pure. */
import { hostNameOf } from "../api/control-host.ts";
import type { ControlStatus } from "../api/status.ts";
import { type BrokenPath, hostAndPort } from "../reach/table.ts";
import { pathAdvice, pathText } from "../reach/words.ts";
import { isRunning } from "./layout.ts";
import type { Observation } from "./observation.ts";
import { count, listed } from "./words.ts";

const namedMax = 2;

/** Leaves out the paths to services that the status names as down. */
export function unexplainedPaths({ brokenPaths = [], services, natsServers }: ControlStatus): readonly BrokenPath[] {
  const down = new Set(services.filter((one) => !isRunning(one)).map(({ name }) => name));
  const answering = natsServers
    .filter(({ version }) => version !== "")
    .flatMap(({ endpoint, address }) => [endpoint, `${address}:${hostAndPort(endpoint).port}`]);
  return brokenPaths.filter(({ to, endpoint }) => (to === "" ? answering.includes(endpoint) : !down.has(to)));
}

/** One sentence for all callers that miss a service in the same way. */
export function pathSentences(paths: readonly BrokenPath[]): { readonly text: string; readonly next: string }[] {
  return [...Map.groupBy(paths, ({ endpoint, fault }) => `${endpoint} ${fault}`).values()]
    .toSorted((a, b) => b.length - a.length)
    .flatMap(([first, ...others]) => {
      if (first === undefined) return [];
      const callers = listed([first, ...others].map(({ from }) => hostNameOf(from)).sort());
      return { text: pathText(first, callers), next: pathAdvice(first) };
    });
}

/** `isUdp`: only the paths of the gossip, which has other ways. Otherwise only the others. */
export function brokenPaths(control: ControlStatus, isUdp: boolean): Observation | undefined {
  const sentences = pathSentences(unexplainedPaths(control).filter(({ fault }) => (fault === "no-udp") === isUdp));
  const named = sentences.slice(0, namedMax);
  if (named[0] === undefined) return undefined;
  const left = sentences.length - named.length;
  const more = left === 0 ? "" : ` baton doctor lists ${count(left, "more service")}.`;
  return { text: `${named.map(({ text }) => `${text}.`).join(" ")}${more}`, next: named[0].next };
}
