/**
 * Runs the command that makes this host's servers let their clients go, once for each drain (SPEC V32).
 *
 * The leader orders that for a cluster's addresses, and the drain's command for floating ones. An order is only an id. The start is
 * recorded before the command runs, so an agent that restarts does not run it twice.
 */
import { join } from "node:path";
import { z } from "zod";
import { type DrainHookReport, drainHookStates, vanishedPortsMax } from "../../core/api/drain.ts";
import { type Port, parsePort } from "../../core/flow/port.ts";
import { ordersToFollow, type Side } from "../../core/maintenance/drain-hook.ts";
import { readBootFile, spareOf, writeBootFile } from "../../runtime/boot-file.ts";
import { modifiedAtMs } from "../../runtime/durable-file.ts";
import type { Logger } from "../../runtime/log.ts";
import { filesWritten, mirrorOf } from "../../runtime/small-files.ts";
import { hostListeners, type ListenerSource, ListenerWatch } from "./listener-watch.ts";
import { failedHook, type Hook, runHook } from "./run.ts";

export interface DrainHookSettings {
  readonly name: string;
  readonly stateDirectory: string;
  readonly drainHook?: (Hook & { readonly afterUdpFlows?: boolean | undefined }) | undefined;
}

const runSchema = z.object({
  orders: z.array(z.string()).readonly(),
  state: z.enum(drainHookStates),
  message: z.string(),
  vanishedPorts: z
    .array(z.custom<Port>((text) => typeof text === "string" && parsePort(text) === text))
    .readonly()
    .optional(),
});
type Run = z.infer<typeof runSchema>;

export const drainHookFile = ({ stateDirectory }: Pick<DrainHookSettings, "stateDirectory">): string =>
  join(stateDirectory, "drain-hook.json");

/** For a command on the agent's host. */
export function readDrainHook(settings: DrainHookSettings, order: string | undefined): DrainHookReport {
  return reportOf(settings, readRun(settings), order);
}

/** A command such as `systemctl reload` may return this long before the old server closes its listener. */
const aftermathMs = 3_000;

/** Whether the command runs, or has just ended. The connections that a server closes meanwhile are not interrupted. */
export function isHookRecent(settings: Pick<DrainHookSettings, "stateDirectory">): boolean {
  const state = readRun(settings)?.state;
  if (state !== "done") return state === "running";
  const file = drainHookFile(settings);
  const endedAtMs = [spareOf(file), file].map((path) => modifiedAtMs(path) ?? 0);
  return endedAtMs.some((atMs) => Math.abs(Date.now() - atMs) <= aftermathMs);
}

export class DrainHook implements Disposable {
  readonly #settings: DrainHookSettings;
  readonly #log: Pick<Logger, "info" | "warn" | "error">;
  readonly #closed = new AbortController();
  readonly #listeners: ListenerSource;
  #run: Run | undefined;
  /** Of the last run in this process. */
  #watch: ListenerWatch | undefined;

  constructor(
    settings: DrainHookSettings,
    log: Pick<Logger, "info" | "warn" | "error">,
    listeners: ListenerSource = hostListeners,
  ) {
    this.#listeners = listeners;
    this.#settings = settings;
    this.#log = log;
    this.#run = readRun(settings);
    if (this.#run?.state === "running")
      this.#note({ ...this.#run, state: "failed", message: "the agent restarted while the command was running" });
  }

  /** Starts the command if it is due. Call it regularly, with one side for each kind of address that the agent serves. */
  follow(sides: () => readonly Side[]): void {
    const { drainHook } = this.#settings;
    if (drainHook === undefined || this.#run?.state === "running" || this.#closed.signal.aborted) return;
    this.#lookAtListeners();
    const orders = ordersToFollow(sides(), this.#run?.orders ?? [], drainHook.afterUdpFlows);
    if (orders.length > 0) void this.#execute(drainHook, orders);
  }

  reportOf(order: string): DrainHookReport {
    return reportOf(this.#settings, this.#run, order);
  }

  /** Kills a running command, because nobody would enforce its time limit. */
  [Symbol.dispose](): void {
    this.#closed.abort();
  }

  async #execute(hook: Hook, orders: readonly string[]): Promise<void> {
    const { signal } = this.#closed;
    const file = drainHookFile(this.#settings);
    this.#watch = new ListenerWatch(this.#listeners);
    this.#note({ orders, state: "running", message: "" });
    this.#log.info({ command: hook.command }, "running the drainHook");
    // After a reboot, only the disk shows that the command has run. A full or stalled disk must not keep the host from draining.
    if (mirrorOf(file) !== undefined) await filesWritten(file).catch(() => undefined);
    const report = await runHook(hook, { BATON_INSTANCE: this.#settings.name }, signal).catch(failedHook);
    if (signal.aborted) return;
    const isDone = report.outcome === "done";
    this.#log[isDone ? "info" : "warn"](report, isDone ? "the drainHook has ended" : "the drainHook has failed");
    this.#note({ orders, state: isDone ? "done" : "failed", message: report.message.replaceAll(/\p{Cc}+/gu, " ") });
  }

  #lookAtListeners(): void {
    const vanishedPorts = this.#watch?.look().slice(0, vanishedPortsMax) ?? [];
    if (this.#run === undefined || vanishedPorts.length <= (this.#run.vanishedPorts?.length ?? 0)) return;
    this.#log.warn({ ports: vanishedPorts }, "a server has stopped listening after the drainHook");
    this.#note({ ...this.#run, vanishedPorts });
  }

  #note(run: Run): void {
    this.#run = run;
    try {
      writeBootFile(drainHookFile(this.#settings), `${JSON.stringify(run)}\n`);
    } catch (error) {
      this.#log.error({ error }, "could not record the drainHook, so it may run again after a restart of the agent");
    }
  }
}

function reportOf({ drainHook }: DrainHookSettings, run: Run | undefined, order: string | undefined): DrainHookReport {
  if (order !== undefined && run?.orders.includes(order)) {
    const { state, message, vanishedPorts } = run;
    return { state, message, ...(vanishedPorts && { vanishedPorts }) };
  }
  return { state: drainHook === undefined ? "none" : "waiting", message: "" };
}

function readRun(settings: Pick<DrainHookSettings, "stateDirectory">): Run | undefined {
  try {
    const text = readBootFile(drainHookFile(settings));
    return text === undefined ? undefined : runSchema.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
