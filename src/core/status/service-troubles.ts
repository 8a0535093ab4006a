/** The troubles that coordinators and trackers report about their own hosts. Pure. */
import { diskAdvice } from "./disk-trouble.ts";
import { isRunning, type Layout } from "./layout.ts";

export function serviceTroubles({ coordinators, trackers }: Layout): { text: string; next: string } | undefined {
  const troubled = [...coordinators, ...trackers].filter((one) => isRunning(one) && one.trouble !== undefined);
  if (troubled.length === 0) return undefined;
  // The services of a host mostly share one disk.
  const firsts = [...Map.groupBy(troubled, ({ host }) => host).values()].flatMap((ofHost) => ofHost.slice(0, 1));
  const advice = new Set(firsts.map(({ trouble }) => diskAdvice(trouble)));
  return {
    text: firsts.map(({ host, trouble }) => `${host}: ${trouble}.`).join(" "),
    next: `${[...advice].join("; ")}; baton's services then continue`,
  };
}
