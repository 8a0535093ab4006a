/** Forwards ports of the test's process through relays on the cluster's hosts. A host gets its relay with its first port. */
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { systemClock } from "../../../runtime/clock.ts";
import type { Engine } from "../engine.ts";
import type { ForwardedPort, Host } from "../types.ts";
import { LocalPorts } from "./local-ports.ts";
import { relayGreeting } from "./relay.ts";
import { type Destination, Tunnel } from "./tunnel.ts";

const relayStartMsMax = 60_000;
/** A connection that takes longer is not answered, as in a partition. */
const openingMsMax = 3_000;

export class Forwarder implements Disposable {
  readonly #engine: Engine;
  readonly #stopped: AbortSignal;
  readonly #relays = new Map<Host, Promise<LocalPorts>>();
  readonly #resources = new DisposableStack();

  /** `stopped` aborts when the cluster begins to stop. */
  constructor(engine: Engine, stopped: AbortSignal) {
    this.#stopped = stopped;
    this.#engine = engine;
  }

  /** The connections to the destination begin at the host `from`. */
  async forward(from: Host, to: Destination): Promise<ForwardedPort> {
    this.#stopped.throwIfAborted();
    const relay = this.#relays.get(from) ?? this.#startRelay(from);
    this.#relays.set(from, relay);
    return await (await relay).forward(to);
  }

  /** Waits until the connections that clients have opened exist in the cluster too, or have had enough time for that. */
  async untilOpened(signal: AbortSignal = this.#stopped): Promise<void> {
    const bounded = systemClock.timeout(openingMsMax, signal);
    await Promise.allSettled([...this.#relays.values()].map(async (relay) => (await relay).untilOpened(bounded)));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  /** The tunnel uses Docker's API, so that no further port is published. */
  async #startRelay(host: Host): Promise<LocalPorts> {
    const container = this.#engine.container(host.getId());
    const exec = await container.exec({ Cmd: ["baton-relay"], AttachStdin: true, AttachStdout: true });
    const stream = await exec.start({ hijack: true, stdin: true });
    const output = new PassThrough();
    container.modem.demuxStream(stream, output, output);
    for (const event of ["error", "end", "close"]) stream.on(event, () => output.end());
    this.#stopped.throwIfAborted();
    this.#resources.defer(() => void stream.destroy());
    await once(output, "readable", { signal: systemClock.timeout(relayStartMsMax, this.#stopped) });
    const greeting = String(output.read() ?? "");
    if (greeting !== relayGreeting)
      throw new Error(`${host.name} can't forward ports. Is the image older than this package? ${greeting}`.trim());
    return this.#resources.use(new LocalPorts(new Tunnel(output, stream)));
  }
}
