/** Makes one call for each of several addresses. Shows the progress, then the results, and then what has failed or is left. */
import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import { formatDuration } from "../../src/core/api/duration.ts";
import { formatCount } from "../../src/core/api/units.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { shortList } from "../../src/core/maintenance/many-addresses.ts";
import { asRanges } from "./address-list.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { explainFailure, type Failure } from "./failure.ts";
import { OrderlyStop } from "./orderly-stop.ts";
import { type CommonOptions, type Shell, withCoordinators } from "./shell.ts";

/** On a LAN, new addresses share the limited rate of probes. With 16 calls, some missed their deadline. */
const callsAtOnceMax = 6;
const firstProgressMs = 2_000;
const progressMs = 5_000;

export interface AddressCalls<T> {
  /** What a call does to its address, such as "added". */
  readonly participle: string;
  /** The command that takes the addresses and undoes their calls. */
  readonly undo?: string;
  call(coordinators: BatonClient, address: IpAddress): Promise<T>;
  /** Gets the results in the order of the addresses, if there is one. */
  show(results: readonly T[]): void | Promise<void>;
}

interface Outcomes<T> {
  readonly addresses: readonly IpAddress[];
  readonly untried: IpAddress[];
  readonly results: Map<IpAddress, T>;
  readonly failures: Map<IpAddress, Failure>;
}

/** Throws the error of a single address. Returns `refused` only if no call has changed anything. */
export async function callForEach<T>(
  shell: Shell,
  options: CommonOptions,
  addresses: readonly IpAddress[],
  calls: AddressCalls<T>,
): Promise<ExitCode> {
  const [only] = addresses;
  if (only !== undefined && addresses.length === 1) {
    await calls.show([await withCoordinators(shell, options, (coordinators) => calls.call(coordinators, only))]);
    return exitCodes.done;
  }
  const outcomes: Outcomes<T> = { addresses, untried: [...addresses], results: new Map(), failures: new Map() };
  const { results, failures } = outcomes;
  // The leader completes a request whose caller has left, so only its answer tells what has changed.
  using stop = new OrderlyStop(shell);
  await withCoordinators({ ...shell, signal: stop.overdue }, options, async (coordinators) => {
    using _progress = showProgress(shell, outcomes, calls.participle);
    await callAll(outcomes, stop, (address) => calls.call(coordinators, address));
  });
  if (results.size > 0) await calls.show(addresses.flatMap((address) => results.get(address) ?? []));
  if (results.size === addresses.length) return exitCodes.done;
  const undo = calls.undo && `${calls.undo}${options.endpoint ? ` --endpoint ${options.endpoint}` : ""}`;
  for (const line of report(outcomes, calls.participle, undo)) shell.terminal.note(line);
  if (stop.requested.aborted) return exitCodes.interrupted;
  const [code, ...others] = new Set(Array.from(failures.values(), ({ exitCode }) => exitCode));
  return code !== undefined && others.length === 0 && results.size === 0 ? code : exitCodes.failed;
}

async function callAll<T>(
  { untried, results, failures }: Outcomes<T>,
  stop: OrderlyStop,
  call: (address: IpAddress) => Promise<T>,
): Promise<void> {
  let isUnreachable = false;
  const work = async (): Promise<void> => {
    while (!isUnreachable && !stop.requested.aborted) {
      const address = untried.shift();
      if (address === undefined) return;
      try {
        results.set(address, await call(address));
      } catch (error) {
        const failure = stop.overdue.aborted ? unanswered : explainFailure(error);
        failures.set(address, failure);
        isUnreachable ||= failure.exitCode === exitCodes.unreachable;
      }
    }
  };
  await Promise.all(Array.from({ length: callsAtOnceMax }, work));
}

const unanswered: Failure = {
  exitCode: exitCodes.failed,
  lines: ["baton: the coordinator has not answered, so the outcome is unknown", "next: check it with  baton addresses"],
};

/** Writes to standard error, because programs read the results from standard output. */
function showProgress(
  { terminal, clock }: Shell,
  { addresses, results, failures }: Outcomes<unknown>,
  participle: string,
): Disposable {
  const startMs = clock.monotonicMs();
  const show = (): void => {
    const done = `${formatCount(results.size)} of ${formatCount(addresses.length)} addresses ${participle}`;
    const failed = failures.size === 0 ? "" : `, ${formatCount(failures.size)} failed`;
    const left = addresses.length - results.size - failures.size;
    const leftMs = ((clock.monotonicMs() - startMs) * left) / results.size;
    // The first calls end together, so their time says little about the rate.
    const estimate =
      results.size > callsAtOnceMax ? ` About ${formatDuration(1_000 * Math.ceil(leftMs / 1_000))} left.` : "";
    terminal.note(`${done}${failed}.${estimate}`);
  };
  let timer = clock.after(firstProgressMs, () => {
    show();
    timer = clock.every(progressMs, show);
  });
  return { [Symbol.dispose]: () => timer[Symbol.dispose]() };
}

function report(
  { addresses, untried, results, failures }: Outcomes<unknown>,
  participle: string,
  undo: string | undefined,
): string[] {
  const textOf = (address: IpAddress): string => failures.get(address)?.lines.join("\n") ?? "";
  const failed = addresses.filter((address) => failures.has(address));
  const lines = Array.from(Map.groupBy(failed, textOf), ([text, same]) =>
    text.replace("baton: ", `baton: ${shortList(same)}: `),
  );
  const left = untried.length === 0 ? "" : `, and was not tried for ${shortList(asRanges(untried))}`;
  lines.push(
    `baton: the command has succeeded for ${formatCount(results.size)} of ${formatCount(addresses.length)} addresses${left}`,
  );
  if (undo !== undefined && results.size > 0)
    lines.push(`To undo what it has ${participle}:  ${undo} ${asRanges(results.keys()).join(" ")}`);
  return lines;
}
