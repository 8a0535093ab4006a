/** The services that `baton` runs in its own process. This file loads nothing else of the command line. */
import { saveCompiledCode } from "../../src/runtime/compile-cache.ts";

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

export interface Service {
  readonly name: string;
  readonly summary: string;
  /** The service changes the host's kernel state and supports --cleanup. */
  readonly cleans: boolean;
  load(): Promise<Run>;
}

export const services: readonly Service[] = [
  {
    name: "agent",
    summary: "run an agent, which tracks and forwards the connections of an instance",
    cleans: true,
    load: async () => (await import("../agent/main.ts")).run,
  },
  {
    name: "gateway",
    summary: "run a gateway, which translates public addresses to private ones",
    cleans: true,
    load: async () => (await import("../gateway/main.ts")).run,
  },
  {
    name: "tracker",
    summary: "run a tracker, which stores the instance that owns each connection",
    cleans: false,
    load: async () => (await import("../tracker/main.ts")).run,
  },
  {
    name: "coordinator",
    summary: "run a coordinator, which controls remaps and answers baton's commands",
    cleans: false,
    load: async () => (await import("../coordinator/main.ts")).run,
  },
];

export const defaultConfigFile = ({ name }: Service): string => `/etc/baton/${name}.yaml`;

/** The service and its configuration file, if the arguments say no more than that. All other arguments need the parser. */
export function plainStart([name, ...rest]: readonly string[]): { service: Service; configFile: string } | undefined {
  const service = services.find((candidate) => candidate.name === name);
  if (service === undefined) return undefined;
  const [flag = "--config", configFile = defaultConfigFile(service)] = rest;
  const isPlain = flag === "--config" && (rest.length === 0 || rest.length === 2) && !configFile.startsWith("-");
  return isPlain ? { service, configFile } : undefined;
}

/** The service ends the process. `handOver` is called before it begins to handle signals. */
export async function startService(
  { name, load }: Service,
  options: Omit<ServiceOptions, "signal">,
  handOver?: () => void,
): Promise<never> {
  const [run, { runService }] = await Promise.all([load(), import("../../src/runtime/lifetime.ts")]);
  saveCompiledCode();
  handOver?.();
  runService(name, (signal) => run({ ...options, signal }));
  return await new Promise<never>(() => {});
}
