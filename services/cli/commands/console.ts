/** `baton console` */

import type { Command } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, type Host } from "../command.ts";
import type { ConsoleOptions } from "../console/serve.ts";
import { commaList } from "../repeated-options.ts";

export function registerConsole(program: Command, host: Host): void {
  addCommand(program, {
    usage: "console",
    summary: catalogue.console.summary,
    details:
      "The command serves a web page on this host until Ctrl-C. " +
      "The page acts with your permissions in the cluster. " +
      "If your browser is on another computer, use the ssh command that baton prints.\n\n" +
      "On a host without a cluster, run it as root. The page then shows the floating addresses.",
    examples: [
      { command: "baton console", what: "open the console" },
      { command: "baton console --listen 0.0.0.0:7480 --read-only", what: "serve a wall display" },
    ],
  })
    .option("--no-open", "only print the URL, and do not start a browser")
    .option("--listen <host:port>", "where to serve the page (default: 127.0.0.1:7480, or a free port)")
    .option("--read-only", "refuse all changes and start no browser; needed to listen elsewhere than on loopback")
    .option("--host-name <name...>", "further names by which browsers reach this host")
    .option(
      "--nats <list>",
      "comma-separated NATS servers, for the audit (default: those that your identity knows)",
      commaList,
    )
    .action(
      action(host, async (options: ConsoleOptions) => {
        const { serveConsole } = await import("../console/serve.ts");
        return await serveConsole(host.shell, options);
      }),
    );
}
