/** Notes which servers work before this host's drain, and tells later whether they still do. */
import { failedTestsText } from "../../core/serving/test-connections.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { OutcomeOf } from "../planned/asked-tests.ts";
import { type Service, servicesMax } from "../planned/drain-request.ts";
import { findStopped, withoutIgnored } from "./own-servers.ts";
import { OwnTests } from "./own-tests.ts";
import { HandoverFile, type HandoverRecord } from "./record.ts";
import { distinctServices, findServices } from "./services.ts";
import type { HandoverSettings } from "./settings.ts";
import { portOf } from "./verdict.ts";

export class RecordedServers implements Disposable {
  readonly #kernelReader: FloatingKernelReader;
  readonly #settings: HandoverSettings;
  readonly #file: HandoverFile;
  /** The servers at the announcement. */
  #announced: readonly Service[] = [];
  /** Those of them whose test connections have passed. */
  #passed: Promise<readonly Service[]> = Promise.resolve([]);
  readonly #tests: OwnTests;

  constructor(kernelReader: FloatingKernelReader, settings: HandoverSettings, clock: Clock) {
    this.#kernelReader = kernelReader;
    this.#settings = settings;
    this.#file = new HandoverFile(settings);
    this.#tests = new OwnTests(settings, clock);
  }

  get controlOf(): OutcomeOf {
    return this.#tests.controlOf;
  }

  /** Finds and tests the servers. @param asked the services about which the peers are asked */
  note(asked: readonly Service[]): void {
    const { served, ignorePorts: ignored = [], atShutdown } = this.#settings;
    if (atShutdown) return;
    this.#announced = [...findServices(this.#kernelReader, served, { ignored, onlyServers: true }), ...asked];
    this.#passed = this.#tests.findPassing(this.#announced);
  }

  async toRecord(): Promise<Pick<HandoverRecord, "servers" | "tried">> {
    const tried = distinctServices([...this.#recordedServers("tried"), ...(await this.#passed)]).slice(0, servicesMax);
    return { servers: this.#serversToRecord(), tried };
  }

  /** The ports at which a server listened before the drain, and none listens now. */
  stoppedPorts(): string[] {
    return [...new Set(findStopped(this.#kernelReader, this.#recordedServers()).map(portOf))];
  }

  /** The ports that this host served before its drain and does not serve now, with the evidence. */
  async unserved(): Promise<{ readonly ports: readonly string[]; readonly found: string } | undefined> {
    const stopped = this.stoppedPorts();
    if (stopped.length > 0)
      return {
        ports: stopped,
        found: `nothing listens at ${stopped.join(", ")}, which this host served before its drain`,
      };
    const failed = await this.#tests.findFailing(this.#recordedServers("tried"));
    if (failed.length === 0) return undefined;
    const found = `this host does not serve as it did before its drain: ${failedTestsText(failed)}`;
    return { ports: [...new Set(failed.map(({ port }) => port))], found };
  }

  [Symbol.dispose](): void {
    this.#tests[Symbol.dispose]();
  }

  #recordedServers(list: "servers" | "tried" = "servers"): Service[] {
    const servers = withoutIgnored(this.#file.read()?.[list] ?? [], this.#settings.ignorePorts);
    return servers.filter((server) => this.#settings.served.some(({ address }) => address === server.address));
  }

  /**
   * Leaves out sockets that have closed since the announcement, such as those of a resolver's queries. A repeated drain keeps the
   * servers that have stopped since the first one.
   */
  #serversToRecord(): readonly Service[] | undefined {
    if (this.#settings.atShutdown) return this.#file.read()?.servers;
    const closed = new Set(findStopped(this.#kernelReader, this.#announced));
    const listening = this.#announced.filter((service) => !closed.has(service));
    return distinctServices([...this.#recordedServers(), ...listening]).slice(0, servicesMax);
  }
}
