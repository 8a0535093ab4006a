/** Gives a command time after Ctrl-C or SIGTERM to get the answers to its open requests, and to report them. */
import type { Shell } from "./shell.ts";

/** Long enough for the open requests of `baton addresses add` on a LAN, with the default budget of probes. */
const graceMs = 5_000;

/** After SIGTERM, disposing ends the process by that signal. */
export class OrderlyStop implements Disposable {
  /** The command must send no further request. */
  readonly requested: AbortSignal;
  readonly #overdue = new AbortController();
  /** The command must wait no longer. */
  readonly overdue: AbortSignal = this.#overdue.signal;
  readonly #terminated = new AbortController();
  readonly #terminate = (): void => this.#terminated.abort();
  readonly #beginGrace: () => void;
  #timer: Disposable | undefined;

  constructor({ signal, clock, terminal }: Shell) {
    this.requested = AbortSignal.any([signal, this.#terminated.signal]);
    this.#beginGrace = () => {
      terminal.note(`Stopping. Waiting up to ${graceMs / 1_000} s for the answers to the open requests.`);
      this.#timer = clock.after(graceMs, () => this.#overdue.abort());
    };
    this.requested.addEventListener("abort", this.#beginGrace);
    process.once("SIGTERM", this.#terminate);
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.requested.removeEventListener("abort", this.#beginGrace);
    process.off("SIGTERM", this.#terminate);
    if (this.#terminated.signal.aborted) process.kill(process.pid, "SIGTERM");
  }
}
