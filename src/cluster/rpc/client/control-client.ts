/** Calls about the control hosts. Methods throw `CallFailed`, or the abort reason. */
import type { ControlHostList } from "../../../core/api/control-host.ts";
import type { Identity } from "../../authority/identity.ts";
import { ControlServiceClient } from "../../gen/baton/v1/control.ts";
import type { CreatedToken } from "./authority-client.ts";
import { defaultRequester } from "./baton-client.ts";
import { Failover } from "./failover.ts";

export interface ControlClientOptions {
  readonly endpoints: readonly string[];
  readonly signal: AbortSignal;
  /** Default: that of this process. */
  readonly identity?: Identity;
  readonly timeoutMs?: number;
}

/** A coordinator asks all NATS servers before it answers. */
const defaultTimeoutMs = 15_000;

export class ControlClient implements Disposable {
  readonly #failover: Failover;
  readonly #once: { readonly signal: AbortSignal; readonly repeatable: false };
  readonly #again: { readonly signal: AbortSignal; readonly repeatable: true };

  constructor({ endpoints, signal, identity, timeoutMs = defaultTimeoutMs }: ControlClientOptions) {
    this.#failover = new Failover(endpoints, { timeoutMs, security: identity });
    this.#once = { signal, repeatable: false };
    this.#again = { signal, repeatable: true };
  }

  [Symbol.dispose](): void {
    this.#failover[Symbol.dispose]();
  }

  async invite(name: string, lifetimeMs: number): Promise<CreatedToken> {
    const request = { name, lifetimeMs: BigInt(lifetimeMs), requestedBy: defaultRequester() };
    const created = await this.#failover.call(ControlServiceClient, "inviteControlHost", request, this.#once);
    return { ...created, expiresAtMs: Number(created.expiresAtMs) };
  }

  async remove(name: string): Promise<void> {
    const request = { name, requestedBy: defaultRequester() };
    await this.#failover.call(ControlServiceClient, "removeControlHost", request, this.#once);
  }

  async retry(): Promise<void> {
    await this.#failover.call(ControlServiceClient, "retryStoreMove", { requestedBy: defaultRequester() }, this.#again);
  }

  list(): Promise<ControlHostList> {
    return this.#failover.call(ControlServiceClient, "listControlHosts", {}, this.#again);
  }

  /** `host` and the returned plan are JSON. */
  async enrol(host: string): Promise<string> {
    return (await this.#failover.call(ControlServiceClient, "enrolControlHost", { host }, this.#again)).plan;
  }

  /** Empty if the coordinator has none. */
  async plan(): Promise<string> {
    return (await this.#failover.call(ControlServiceClient, "getControlPlan", {}, this.#again)).plan;
  }
}
