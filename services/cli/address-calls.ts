/** Makes one call for each of several addresses, and reports those that fail after the others' results. */
import { formatCount } from "../../src/core/api/units.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { shortList } from "../../src/core/maintenance/many-addresses.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { explainFailure, type Failure } from "./failure.ts";
import type { Shell } from "./shell.ts";

/** On a LAN, new addresses share the limited rate of probes. With 16 calls, some missed their deadline. */
const callsAtOnceMax = 6;

export interface AddressCalls<T> {
  call(address: IpAddress): Promise<T>;
  /** Gets the results in the order of the addresses, if there is one. */
  show(results: readonly T[]): void | Promise<void>;
}

/** Throws the error of a single address. Returns `refused` only if no call has changed anything. */
export async function callForEach<T>(
  { terminal, signal }: Shell,
  addresses: readonly IpAddress[],
  { call, show }: AddressCalls<T>,
): Promise<ExitCode> {
  const results = new Map<IpAddress, T>();
  const failures = new Map<IpAddress, Failure>();
  const waiting = [...addresses];
  let isUnreachable = false;
  const work = async (): Promise<void> => {
    while (!isUnreachable && !signal.aborted) {
      const address = waiting.shift();
      if (address === undefined) return;
      try {
        results.set(address, await call(address));
      } catch (error) {
        if (addresses.length === 1) throw error;
        const failure = explainFailure(error);
        if (!signal.aborted) failures.set(address, failure);
        isUnreachable ||= failure.exitCode === exitCodes.unreachable;
      }
    }
  };
  await Promise.all(Array.from({ length: callsAtOnceMax }, work));
  if (results.size > 0) await show(addresses.flatMap((address) => results.get(address) ?? []));
  if (results.size === addresses.length) return exitCodes.done;
  const textOf = (address: IpAddress): string => failures.get(address)?.lines.join("\n") ?? "";
  const failed = addresses.filter((address) => failures.has(address));
  for (const [text, same] of Map.groupBy(failed, textOf))
    terminal.note(text.replace("baton: ", `baton: ${shortList(same)}: `));
  const untried = waiting.length === 0 ? "" : `, and was not tried for ${shortList(waiting)}`;
  terminal.note(
    `baton: the command has succeeded for ${formatCount(results.size)} of ${formatCount(addresses.length)} addresses${untried}`,
  );
  signal.throwIfAborted();
  const [code, ...others] = new Set(Array.from(failures.values(), ({ exitCode }) => exitCode));
  return code !== undefined && others.length === 0 && results.size === 0 ? code : exitCodes.failed;
}
