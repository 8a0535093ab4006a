/** `baton hosting` */
import { Argument, type Command, Option } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type Host } from "../command.ts";
import type { HostingOptions } from "../members/hosting-switch.ts";

export function registerHosting(program: Command, host: Host): void {
  addGroup(program, {
    usage: "hosting",
    summary: catalogue.hosting.summary,
    details: "Run it as root on the instance. It restarts the agent, which does not affect connections.",
    examples: [
      { command: "baton hosting on", what: "offer this instance for shards" },
      { command: "baton hosting off", what: "hand all shards over, and take no more" },
    ],
  })
    .addArgument(new Argument("<state>", "whether this instance hosts shards").choices(["on", "off"]))
    .addOption(new Option("--directory <path>", "use the configuration below this directory").env("BATON_DIRECTORY"))
    .option("--json", "print JSON")
    .action(
      action(host, async (state: "on" | "off", options: HostingOptions) => {
        const { switchHosting } = await import("../members/hosting-switch.ts");
        return await switchHosting(host.shell, state === "on", options);
      }),
    );
}
