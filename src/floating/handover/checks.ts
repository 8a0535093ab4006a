/**
 * Runs an operator's checks for the host that gets the addresses. The command makes each connection itself, because the peers' packets
 * are not authenticated and must not tell an agent what to request. A peer's agent runs only the checks of its own configuration.
 */
import {
  type Check,
  comparedWithOldHost,
  type Finding,
  isTlsCheck,
  needsOldHost,
  partsOfCheck,
} from "../../core/api/check.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { familyOf } from "../../core/flow/address.ts";
import type { Fault } from "../../core/maintenance/facts.ts";
import { loopbackOf } from "../../host/checks/check-routes.ts";
import { type CheckCommand, probeAt, runCommand } from "../../host/checks/probes.ts";
import { listensAt, listListeners } from "../../host/connections/listeners.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { pathToPeer } from "../peer-paths.ts";
import { readHostNetwork } from "../peers.ts";
import { ageMsOf } from "../planned/drain-request.ts";
import { type CheckState, checkAnswerOf, checkStates } from "../planned/host-answers.ts";
import { InquiryFile, inquiryMaxMs } from "../planned/inquiry.ts";
import { surveyPeers } from "../survey.ts";

export interface CheckSettings {
  readonly stateDirectory: string;
  readonly served: readonly FloatingAddress[];
  /** What the operator has asked for, besides the checks that are stored with the addresses. */
  readonly check?: readonly Check[] | undefined;
  /** Leaves out the stored checks. */
  readonly skipChecks?: boolean;
  /** A shutdown leaves them out too, because it moves the addresses anyway. */
  readonly atShutdown?: boolean | undefined;
  /** The commands in this host's configuration. */
  readonly checks?: readonly CheckCommand[] | undefined;
}

interface Context {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** One check for one floating address, at the host that has the address `host`. */
interface Run {
  readonly check: Check;
  readonly address: IpAddress;
  readonly host: IpAddress;
}

const pollMs = 250;
/** The time in which a peer's agent says that it runs a check. */
const answerMs = 10_000;
/** The time in which a server binds an address that has arrived. */
const bindMs = 5_000;

const isNamed = ({ check }: Run): boolean => partsOfCheck(check)?.kind === "command";

export class Checks {
  readonly #kernelReader: FloatingKernelReader;
  readonly #settings: CheckSettings;
  readonly #context: Context;
  /** The addresses to which each check applies. */
  readonly #checks = new Map<Check, FloatingAddress[]>();
  /** What the HTTPS checks have found at the floating addresses before the move. */
  readonly #atOldHost = new Map<string, Finding>();
  #deferred: readonly Run[] = [];

  constructor(kernelReader: FloatingKernelReader, settings: CheckSettings, context: Context) {
    this.#kernelReader = kernelReader;
    this.#settings = settings;
    this.#context = context;
    const { served, check: given = [], skipChecks, atShutdown } = settings;
    for (const entry of served)
      for (const check of new Set([...given, ...(skipChecks || atShutdown ? [] : (entry.checks ?? []))]))
        this.#checks.set(check, [...(this.#checks.get(check) ?? []), entry]);
  }

  /** Sentences about the checks that have been left to {@link afterMove}. */
  get deferredTexts(): string[] {
    const texts = this.#deferred.map(
      ({ check, address }) =>
        `The check ${check} can run only after the move, because its server is bound to ${address}.`,
    );
    return [...new Set(texts)];
  }

  /** Checks each peer that may get an address. */
  async atPeers(): Promise<Fault | undefined> {
    if (this.#checks.size === 0) return undefined;
    const views = surveyPeers(this.#kernelReader, this.#settings.served);
    const runs = await this.#plan(({ address, peers }) => {
      const staying = peers.filter((peer) => !this.#kernelReader.ofPeer("leaves", peer)?.size);
      const alive = staying.filter((peer) => !views.get(address)?.find((view) => view.address === peer)?.isSilent);
      return alive.length > 0 ? alive : staying;
    });
    return (await this.#runHere(runs.filter((run) => !isNamed(run)))) ?? (await this.#askPeers(runs.filter(isNamed)));
  }

  async atThisHost(): Promise<Fault | undefined> {
    if (this.#checks.size === 0) return undefined;
    const network = readHostNetwork(this.#kernelReader.routes);
    const runs = await this.#plan(({ address, peers }) => {
      const paths = peers.map((peer) => pathToPeer(peer, this.#settings.served, network));
      return [paths.find((path) => path.ok)?.value.local ?? loopbackOf(familyOf(address))];
    });
    return await this.#runHere(runs);
  }

  /** Runs the deferred checks at the floating addresses. `hasArrived`: a connection from this host reaches the new holder. */
  async afterMove(
    hasArrived: (address: IpAddress) => boolean,
    warn: (text: string) => void,
    deadlineMs: number = Number.POSITIVE_INFINITY,
  ): Promise<Fault | undefined> {
    const { clock, signal } = this.#context;
    for (const { check, address } of this.#deferred.filter((run) => !hasArrived(run.address)))
      warn(`the check ${check} has not run, because a connection to ${address} would reach the wrong host`);
    const runs = this.#deferred
      .filter(({ address }) => hasArrived(address))
      .map((run) => ({ ...run, host: run.address }));
    for (const endMs = Math.min(deadlineMs, clock.monotonicMs() + bindMs); ; await clock.sleep(pollMs, signal)) {
      const fault = await this.#runHere(runs);
      if (fault === undefined || clock.monotonicMs() >= endMs) return fault;
    }
  }

  /** Returns what can run before the move. This host's listeners tell which addresses a port serves. */
  async #plan(hostsOf: (entry: FloatingAddress) => readonly IpAddress[]): Promise<Run[]> {
    const listeners = listListeners(this.#kernelReader).filter(({ protocol }) => protocol === "tcp");
    const deferred: Run[] = [];
    const runs = [...this.#checks].flatMap(([check, served]) => {
      const parts = partsOfCheck(check);
      const ofPort = listeners.filter(({ port }) => parts?.kind !== "command" && port === parts?.port);
      const runsOf = (entries: readonly FloatingAddress[]): Run[] =>
        entries.flatMap((entry) => hostsOf(entry).map((host) => ({ check, address: entry.address, host })));
      const reached = served.filter(({ address }) => ofPort.some((one) => listensAt(one, address)));
      const bound = reached.filter(({ address }) => ofPort.some((one) => one.address === address));
      deferred.push(...runsOf(bound));
      return runsOf((reached.length > 0 ? reached : served).filter((entry) => !bound.includes(entry)));
    });
    this.#deferred = deferred;
    // After the move, the floating address no longer leads to the old host.
    await Promise.all(deferred.filter(({ check }) => isTlsCheck(check)).map((run) => this.#findAtOldHost(run)));
    return runs;
  }

  async #runHere(runs: readonly Run[]): Promise<Fault | undefined> {
    for (const run of runs) {
      const found = await this.#runOnce(run);
      const { passing, message } = needsOldHost(found)
        ? comparedWithOldHost(found, await this.#findAtOldHost(run))
        : found;
      this.#context.signal.throwIfAborted();
      if (!passing) return faultOf(run, message);
    }
    return undefined;
  }

  /** The first call counts, and must come before the move. */
  async #findAtOldHost(run: Run): Promise<Finding> {
    const key = `${run.check} ${run.address}`;
    const found = this.#atOldHost.get(key) ?? (await this.#runOnce({ ...run, host: run.address }));
    this.#atOldHost.set(key, found);
    return found;
  }

  #runOnce({ check, address, host }: Run): Promise<Finding> {
    const { signal } = this.#context;
    const parts = partsOfCheck(check);
    return parts === undefined || parts.kind === "command"
      ? runCommand(check, { address, private: host }, this.#settings.checks ?? [], signal)
      : probeAt(parts, { host, port: parts.port }, address, signal);
  }

  async #askPeers(runs: readonly Run[]): Promise<Fault | undefined> {
    if (runs.length === 0) return undefined;
    const { clock, signal } = this.#context;
    const checks = runs.map(({ address, check }) => ({ address, name: check }));
    using inquiry = new InquiryFile(this.#settings).ask({ checks });
    const stateOf = ({ address, check, host }: Run): CheckState | undefined => {
      const answers = this.#kernelReader.numbersOfPeer("answers", host, ageMsOf(inquiry));
      return checkStates.find((state) => answers.includes(checkAnswerOf({ address, name: check }, state)));
    };
    for (let open = runs; open.length > 0; open = open.filter((run) => stateOf(run) !== "passes")) {
      await clock.sleep(pollMs, signal);
      for (const run of open) {
        const state = stateOf(run);
        if (state === "fails") return faultOf(run, "the command has failed");
        if (state !== "passes" && ageMsOf(inquiry) >= (state === "runs" ? inquiryMaxMs : answerMs))
          return faultOf(run, "its agent gives no result, as when it has no such check or is of an earlier version");
      }
    }
    return undefined;
  }
}

function faultOf({ check, address, host }: Run, message: string): Fault {
  const where = host === address ? `the host that has got ${address}` : host;
  return { found: `the check ${check} fails at ${where}: ${message}`, next: "repair that host, or correct the check" };
}
