/** `baton agent|gateway|tracker|coordinator`: runs a service in this process. */
import type { Command } from "commander";
import { addGroup, type Host } from "../command.ts";
import { defaultConfigFile, services, startService } from "../services.ts";

interface RunOptions {
  readonly config: string;
  readonly printConfig?: true;
  readonly cleanup?: true;
}

export function registerServices(program: Command, host: Host): void {
  for (const service of services) {
    const { name, summary, cleans } = service;
    const file = defaultConfigFile(service);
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
    command.action(({ config, printConfig, cleanup }: RunOptions) => {
      const options = { configFile: config, printConfig: printConfig === true, cleanup: cleanup === true };
      return startService(service, options, host.handOver);
    });
  }
}
