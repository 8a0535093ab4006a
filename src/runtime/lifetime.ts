/** The process of a service, from its signal handlers to its exit code. */
import { createLog, type Logger } from "./log.ts";
import { isAbort } from "./retry.ts";
import { ServiceError } from "./service-error.ts";

/** Time from the first SIGTERM or SIGINT until the process is forced to exit. */
let graceMs = 10_000;

/** Whether systemd has started this process. baton's units start a service again when it ends. */
export function isUnderSystemd(): boolean {
  return process.env["SYSTEMD_EXEC_PID"] === String(process.pid);
}

/** For a service whose work begins with the signal to stop. */
export function extendGrace(moreMs: number): void {
  graceMs += moreMs;
}

/**
 * Runs a service until it ends or the process is told to stop.
 *
 * SIGTERM and SIGINT abort the signal. `main` then finishes its work and returns the exit code; the default is 0. A
 * second signal ends the process at once with exit code 1, and so does a stop that takes longer than {@link graceMs} or
 * an unexpected error. A {@link ServiceError} is printed on stderr and has its own exit code.
 */
export function runService(
  service: string,
  // biome-ignore lint/suspicious/noConfusingVoidType: most services have nothing to return.
  main: (signal: AbortSignal) => Promise<number | void>,
): void {
  const log = createLog({ service, name: service });
  const controller = new AbortController();
  const fail = (error: unknown): never => {
    if (error instanceof ServiceError) {
      process.stderr.write(`baton ${service}: ${error.message}\n`);
      process.exit(error.exitCode);
    }
    log.fatal({ error }, "stopped by an unexpected error");
    process.exit(1);
  };
  process.on("uncaughtException", fail);
  process.on("unhandledRejection", fail);
  for (const name of ["SIGTERM", "SIGINT"] as const) process.on(name, () => stop(name, controller, log));
  main(controller.signal).then(
    (code) => process.exit(code ?? 0),
    (error: unknown) => (isAbort(error, controller.signal) ? process.exit(0) : fail(error)),
  );
}

function stop(name: string, controller: AbortController, log: Logger): void {
  if (controller.signal.aborted) {
    log.warn({ signal: name }, "received a second signal to stop; exiting at once");
    process.exit(1);
  }
  log.info({ signal: name }, "received a signal to stop");
  setTimeout(() => {
    log.error({ graceMs }, "did not stop in time; exiting");
    process.exit(1);
  }, graceMs).unref();
  controller.abort();
}

/**
 * Calls `drain` on SIGUSR2. The operator sends it before stopping the process, so that other members take over its
 * shards. The process keeps running, and a restart ends the drain. The handler is never removed.
 */
export function onDrainSignal(log: Logger, drain: () => void): void {
  process.on("SIGUSR2", () => {
    log.info("received SIGUSR2; draining");
    drain();
  });
}
