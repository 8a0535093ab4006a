/** Tests the ports about which peers ask. The agent answers in rounds, and each round uses the tests that an earlier one has begun. */
import type { TestOutcome, TestRequest } from "../../core/serving/test-connections.ts";
import type { PortTester } from "../../host/test-connections/port-tester.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Service } from "./drain-request.ts";

/** A result that no round has used within this time is out of date. */
const keptMs = 3_000;

export const serviceKeyOf = ({ address, protocol, port }: Service): string => `${address} ${protocol} ${port}`;

export function testRequestOf({ address, protocol, port }: Service): TestRequest {
  return { address, isPublic: true, port: `${protocol}/${port}` };
}

/** Undefined until the service's test connection has ended. */
export type OutcomeOf = (service: Service) => TestOutcome | undefined;

export class AskedTests {
  readonly #tester: Pick<PortTester, "run">;
  readonly #clock: Pick<Clock, "monotonicMs">;
  #ended: { readonly atMs: number; readonly outcomes: ReadonlyMap<string, TestOutcome | undefined> } | undefined;
  #isRunning = false;

  constructor(tester: Pick<PortTester, "run">, clock: Pick<Clock, "monotonicMs">) {
    this.#tester = tester;
    this.#clock = clock;
  }

  /** Calls `answer`, and then tests the services whose outcomes it has asked for. */
  round<T>(answer: (outcomeOf: OutcomeOf) => T): T {
    const ended = this.#ended && this.#clock.monotonicMs() - this.#ended.atMs < keptMs ? this.#ended : undefined;
    this.#ended = undefined;
    const asked: Service[] = [];
    const answers = answer((service) => {
      if (service.protocol !== "tcp") return "unknown";
      asked.push(service);
      return ended?.outcomes.get(serviceKeyOf(service));
    });
    if (asked.length > 0 && !this.#isRunning) void this.#run(asked);
    return answers;
  }

  async #run(services: readonly Service[]): Promise<void> {
    this.#isRunning = true;
    const found = await this.#tester.run({ requests: services.map(testRequestOf), isControl: false });
    const outcomes = new Map(services.map((service, index) => [serviceKeyOf(service), found[index]]));
    this.#ended = { atMs: this.#clock.monotonicMs(), outcomes };
    this.#isRunning = false;
  }
}
