/** The machine's processor pressure: the share of the time in which some task waited for a processor. Some kernels don't count it. */
import { readKernelText } from "../../../src/runtime/kernel-text.ts";

function read(field: "avg10" | "avg60" | "total"): number | undefined {
  const value = new RegExp(`^some .*\\b${field}=(\\S+)`).exec(readKernelText("/proc/pressure/cpu"))?.[1];
  return value === undefined ? undefined : Number(value);
}

export function percentText(percent: number | undefined): string {
  return `${percent?.toFixed(0) ?? "?"} %`;
}

export function recentPressure(): string {
  return `processor pressure ${percentText(read("avg10"))} over 10 s, ${percentText(read("avg60"))} over 60 s`;
}

/** Returns a function that gives the pressure since this call, in percent. */
export function watchPressure(): () => number | undefined {
  const [startMs, beforeUs] = [performance.now(), read("total")];
  return () => {
    const afterUs = read("total");
    if (beforeUs === undefined || afterUs === undefined) return undefined;
    return 100 * Math.min(1, (afterUs - beforeUs) / 1_000 / (performance.now() - startMs));
  };
}
