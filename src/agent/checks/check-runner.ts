/** Repeats the checks that remaps and failovers ask for. A single deviating result does not change the report. */

import { type Finding, isFailing, needsOldHost, stateOfCheck } from "../../core/api/check.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { CheckRequest } from "../../core/node/state.ts";
import type { CheckReport } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort } from "../../runtime/retry.ts";
import { Deferral } from "./deferral.ts";

export interface CheckRunnerParts {
  probe(request: CheckRequest, signal: AbortSignal): Promise<Finding>;
  /** Whether a device of this host has the address. */
  has(address: IpAddress): boolean;
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly log: Logger;
}

const intervalMs = 1_000;
/** Pause after a result that differs from the report. */
const doubtMs = 500;
/** Results in a row after which a check fails, and after which it passes again. The first pass counts at once. */
const inARow = { failing: 3, passing: 2 } as const;

interface Running {
  readonly stop: AbortController;
  report?: CheckReport;
}

export class CheckRunner implements Disposable {
  readonly #parts: CheckRunnerParts;
  readonly #running = new Map<string, Running>();

  constructor(parts: CheckRunnerParts) {
    this.#parts = parts;
  }

  /** Of several requests for one check and address, the first counts. */
  sync(requests: readonly CheckRequest[]): void {
    const first = new Map(requests.toReversed().map((one) => [`${one.check} ${one.address}`, one]));
    const wanted = new Map(
      [...first].map(([key, request]) => [`${key} ${request.private} ${request.onHost}`, request]),
    );
    for (const [key, { stop }] of this.#running) {
      if (wanted.has(key)) continue;
      stop.abort();
      this.#running.delete(key);
    }
    for (const [key, request] of wanted) {
      if (this.#running.has(key)) continue;
      const running = { stop: new AbortController() };
      this.#running.set(key, running);
      void this.#repeat(request, running).catch((error: unknown) => {
        if (!isAbort(error, running.stop.signal)) this.#parts.log.error({ error }, "a check has stopped");
      });
    }
  }

  reports(): CheckReport[] {
    return [...this.#running.values()].flatMap(({ report }) => report ?? []);
  }

  [Symbol.dispose](): void {
    this.sync([]);
  }

  async #repeat(request: CheckRequest, running: Running): Promise<never> {
    const { clock, log, onChange } = this.#parts;
    const { signal } = running.stop;
    const { check, address } = request;
    const deferral = new Deferral();
    for (let others = 0; ;) {
      const found: Finding = await this.#parts
        .probe(request, signal)
        .then((probed) => deferral.judge(probed, running.report, this.#parts.has(address), clock.monotonicMs()))
        .catch((error: unknown) => ({ passing: false, message: String(error) }));
      signal.throwIfAborted();
      const known = running.report;
      others = known !== undefined && isSameResult(found, known) ? 0 : others + 1;
      if (others >= neededInARow(found, known)) {
        others = 0;
        running.report = { check, address, ...found };
        log.info(running.report, `a check ${stateOfCheck(found)}`);
        onChange();
      }
      await clock.sleep(others > 0 ? doubtMs : intervalMs, signal);
    }
  }
}

function isSameResult(found: Finding, known: Finding): boolean {
  return stateOfCheck(found) === stateOfCheck(known) && needsOldHost(found) === needsOldHost(known);
}

function neededInARow(found: Finding, known: Finding | undefined): number {
  if (isFailing(found)) return inARow.failing;
  return known !== undefined && isFailing(known) ? inARow.passing : 1;
}
