/** A command's test connections to this host's servers. Those before a drain are the controls for the peers' tests, and for the resume. */
import { differenceOf, type FailedTest, type TestOutcome } from "../../core/serving/test-connections.ts";
import { PortTester, type TestConnectionSettings } from "../../host/test-connections/port-tester.ts";
import type { Clock } from "../../runtime/clock.ts";
import { type OutcomeOf, serviceKeyOf, testRequestOf } from "../planned/asked-tests.ts";
import type { Service } from "../planned/drain-request.ts";

export class OwnTests implements Disposable {
  readonly #tester: PortTester;
  /** The value is undefined while the test connection runs. */
  readonly #controls = new Map<string, TestOutcome | undefined>();

  constructor(settings: TestConnectionSettings, clock: Clock) {
    this.#tester = new PortTester(settings, clock, { hasOneCaller: true });
  }

  /** Begins the control if there is none yet. */
  readonly controlOf: OutcomeOf = (service) => {
    if (!this.#controls.has(serviceKeyOf(service))) void this.findPassing([service]);
    return this.#controls.get(serviceKeyOf(service));
  };

  /** Makes the controls. */
  async findPassing(services: readonly Service[]): Promise<Service[]> {
    for (const service of services) this.#controls.set(serviceKeyOf(service), undefined);
    const outcomes = await this.#tester.run({ requests: services.map(testRequestOf), isControl: true });
    for (const [index, service] of services.entries()) this.#controls.set(serviceKeyOf(service), outcomes[index]);
    return services.filter((_, index) => outcomes[index] === "passed");
  }

  /** @param passed the services whose controls have passed */
  async findFailing(passed: readonly Service[]): Promise<FailedTest[]> {
    const requests = passed.map(testRequestOf);
    const outcomes = await this.#tester.run({ requests, isControl: false });
    return requests.flatMap((request, index) => differenceOf(request, outcomes[index], "passed"));
  }

  [Symbol.dispose](): void {
    this.#tester[Symbol.dispose]();
  }
}
