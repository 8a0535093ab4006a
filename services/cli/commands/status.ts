/** `baton status` */
import type { Command } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, type Host } from "../command.ts";
import type { StatusOptions } from "../status/show.ts";

export function registerStatus(program: Command, host: Host): void {
  addCommand(program, {
    usage: "status",
    summary: catalogue.status.summary,
    details:
      "Root can run it on every host of the cluster. If no coordinator answers, it shows what this host knows. On a host without a cluster it checks the floating addresses.",
    exitCodes: "0 healthy, 1 degraded, 2 no cluster is known here, 3 failing, 4 no leading coordinator reachable",
    examples: [
      { command: "baton status", what: "check the cluster" },
      {
        command: "baton status --json --redundant",
        what: "for monitoring: also fail if one host's failure would stop it",
      },
    ],
  })
    .option(
      "--redundant",
      "explain each single failure that the cluster would not survive, and exit with 1 if there is one",
    )
    .action(
      action(host, async (options: StatusOptions) => {
        const { showStatus } = await import("../status/show.ts");
        return await showStatus(host.shell, options);
      }),
    );
}
