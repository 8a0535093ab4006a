/** The troubles that coordinators and trackers report about their own hosts. Pure. */
import { isRunning, type Layout } from "./layout.ts";

export function serviceTroubles({ coordinators, trackers }: Layout): { text: string; next: string } | undefined {
  const troubled = [...coordinators, ...trackers].filter((one) => isRunning(one) && one.trouble !== undefined);
  if (troubled.length === 0) return undefined;
  // The services of a host mostly share one disk.
  const texts = [...Map.groupBy(troubled, ({ host }) => host)].map(([host, [first]]) => `${host}: ${first?.trouble}.`);
  return {
    text: texts.join(" "),
    next: "free space on that disk, or make it writable; baton's services then continue",
  };
}
