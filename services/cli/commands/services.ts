/** `baton agent|gateway|tracker|coordinator`: runs a service in this process. */
import type { Command } from "commander";
import { addGroup, type Host } from "../command.ts";

/** Options of `run`, which every services/<name>/main.ts exports. */
export interface ServiceOptions {
  readonly configFile: string;
  readonly printConfig: boolean;
  /** Remove everything that baton has added to the kernel, and exit. Agents and gateways only. */
  readonly cleanup: boolean;
  readonly signal: AbortSignal;
}

/** Resolves with the exit code. */
type Run = (options: ServiceOptions) => Promise<number>;

interface RunOptions {
  readonly config: string;
  readonly printConfig?: true;
  readonly cleanup?: true;
}

interface Service {
  readonly name: string;
  readonly summary: string;
  /** The service changes the host's kernel state and supports --cleanup. */
  readonly cleans: boolean;
  load(): Promise<Run>;
}

const services: readonly Service[] = [
  {
    name: "agent",
    summary: "run an agent, which tracks and forwards the connections of an instance",
    cleans: true,
    load: async () => (await import("../../agent/main.ts")).run,
  },
  {
    name: "gateway",
    summary: "run a gateway, which translates public addresses to private ones",
    cleans: true,
    load: async () => (await import("../../gateway/main.ts")).run,
  },
  {
    name: "tracker",
    summary: "run a tracker, which stores the instance that owns each connection",
    cleans: false,
    load: async () => (await import("../../tracker/main.ts")).run,
  },
  {
    name: "coordinator",
    summary: "run a coordinator, which controls remaps and answers baton's commands",
    cleans: false,
    load: async () => (await import("../../coordinator/main.ts")).run,
  },
];

export const isService = (command: string | undefined): boolean => services.some(({ name }) => name === command);

export function registerServices(program: Command, host: Host): void {
  for (const { name, summary, cleans, load } of services) {
    const file = `/etc/baton/${name}.yaml`;
    const command = addGroup(program, {
      usage: name,
      summary,
      exitCodes: `0 stopped by SIGTERM or SIGINT, 1 failed, 2 wrong usage or configuration${cleans ? ", 3 another agent or gateway runs on this host" : ""}`,
      examples: [
        { command: `baton ${name} --config ${file}`, what: "run until SIGTERM" },
        { command: `baton ${name} --config ${file} --print-config`, what: "print the effective configuration" },
        ...(cleans
          ? [{ command: `baton ${name} --cleanup`, what: "remove baton's state from this host's kernel" }]
          : []),
      ],
    });
    command
      .option("--config <file>", "configuration file", file)
      .option("--print-config", "print the effective configuration without secrets, and exit");
    if (cleans) command.option("--cleanup", "remove everything that baton has added to this host's kernel, and exit");
    command.action(async (options: RunOptions) => {
      const [run, { runService }] = await Promise.all([load(), import("../../../src/runtime/lifetime.ts")]);
      host.handOver();
      runService(name, (signal) =>
        run({
          configFile: options.config,
          printConfig: options.printConfig === true,
          cleanup: options.cleanup === true,
          signal,
        }),
      );
      await new Promise<never>(() => {});
    });
  }
}
