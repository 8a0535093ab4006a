/**
 * Addresses of the services that the agent connects to: coordinators, trackers and NATS servers. They may be outside the
 * fabric, and the agent needs them during a remap, so its rules never hold connections to them.
 */
import { lookup } from "node:dns/promises";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import { parseEndpoint } from "../../runtime/endpoint.ts";

const refreshMs = 10_000;

export class ControlPeers implements Disposable {
  readonly #endpoints: () => readonly string[];
  /** By host name. A name that can't be resolved keeps its last addresses. */
  readonly #resolved = new Map<string, readonly IpAddress[]>();
  readonly #timer: NodeJS.Timeout;

  /** @param endpoints host:port, with or without a scheme; other forms are ignored */
  constructor(endpoints: () => readonly string[]) {
    this.#endpoints = endpoints;
    this.#timer = setInterval(() => void this.refresh(), refreshMs);
    this.#timer.unref();
    void this.refresh();
  }

  /** Never waits, so that rules can be written while no name server answers. */
  get addresses(): readonly IpAddress[] {
    const found = this.#hosts().flatMap((host) => {
      const address = parseIpAddress(host);
      return address === undefined ? (this.#resolved.get(host) ?? []) : [address];
    });
    return [...new Set(found)].sort();
  }

  async refresh(): Promise<void> {
    await Promise.all(
      this.#hosts().map(async (host) => {
        if (parseIpAddress(host) !== undefined) return;
        const answers = await lookup(host, { all: true }).catch(() => undefined);
        if (answers !== undefined)
          this.#resolved.set(
            host,
            answers.flatMap(({ address }) => parseIpAddress(address) ?? []),
          );
      }),
    );
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #hosts(): readonly string[] {
    return this.#endpoints().flatMap((text) => {
      const endpoint = parseEndpoint(text.replace(/^[a-z]+:\/\/(?:[^@/]*@)?/, ""));
      return endpoint?.kind === "tcp" ? [endpoint.host] : [];
    });
  }
}
