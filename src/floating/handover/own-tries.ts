/** A command's tries of this host's servers. Those before a drain are the controls for the peers' tries, and for the resume. */
import { differenceOf, type FailedTry, type TryOutcome } from "../../core/serving/tries.ts";
import { PortTries, type TrySettings } from "../../host/tries/port-tries.ts";
import type { Clock } from "../../runtime/clock.ts";
import { type OutcomeOf, serviceKeyOf, tryRequestOf } from "../planned/asked-tries.ts";
import type { Service } from "../planned/drain-request.ts";

export class OwnTries implements Disposable {
  readonly #tries: PortTries;
  /** The value is undefined while the try runs. */
  readonly #controls = new Map<string, TryOutcome | undefined>();

  constructor(settings: TrySettings, clock: Clock) {
    this.#tries = new PortTries(settings, clock);
  }

  /** Begins the control if there is none yet. */
  readonly controlOf: OutcomeOf = (service) => {
    if (!this.#controls.has(serviceKeyOf(service))) void this.findPassing([service]);
    return this.#controls.get(serviceKeyOf(service));
  };

  /** Makes the controls. */
  async findPassing(services: readonly Service[]): Promise<Service[]> {
    for (const service of services) this.#controls.set(serviceKeyOf(service), undefined);
    const outcomes = await this.#tries.run({ requests: services.map(tryRequestOf), isControl: true });
    for (const [index, service] of services.entries()) this.#controls.set(serviceKeyOf(service), outcomes[index]);
    return services.filter((_, index) => outcomes[index] === "passed");
  }

  /** @param passed the services whose controls have passed */
  async findFailing(passed: readonly Service[]): Promise<FailedTry[]> {
    const requests = passed.map(tryRequestOf);
    const outcomes = await this.#tries.run({ requests, isControl: false });
    return requests.flatMap((request, index) => differenceOf(request, outcomes[index], "passed"));
  }

  [Symbol.dispose](): void {
    this.#tries[Symbol.dispose]();
  }
}
