/** `baton join`: adds this host to a secure cluster. */

import { readFileSync } from "node:fs";
import type { Command } from "commander";
import { parseControlToken } from "../../../src/cluster/authority/control-token.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { bareHost, formatEndpoint, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { catalogue } from "../catalogue.ts";
import { action, type Host, hostArgument } from "../command.ts";
import { withExamples } from "../examples.ts";
import { exitCodes } from "../exit-code.ts";
import { awaitStore } from "../members/control-hosts.ts";
import { commaList } from "../repeated-options.ts";
import { directoryText, fabricOf, filesOf, startedJson, startedLines } from "../setup/command-parts.ts";

interface JoinOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly fabric?: string;
  readonly nats?: true;
  readonly hosting?: boolean;
}

export function registerJoin(program: Command, host: Host): void {
  const { shell } = host;
  const command = program
    .command("join")
    .description(catalogue.join.summary)
    .argument("<coordinator>", "address of a coordinator", hostArgument)
    .argument("<token>", "token from `baton init` or `baton nodes add`; - reads it from standard input")
    .option("--nats", "for a coordinator: keep the list of members current for the NATS server of this host")
    .option("--hosting", "this instance hosts shards (default: if `baton init` had --hosting)")
    .option("--no-hosting", "this instance hosts no shards")
    .option("--fabric <prefixes>", "use this host's addresses in these networks (default: detected)", commaList)
    .option("--directory <path>", directoryText)
    .option("--json", "print JSON");
  withExamples(command, [
    { command: "baton join 10.77.0.41:7400 baton1.…", what: "the line that the coordinator's host has printed" },
  ]).action(
    action(host, async (address: string, text: string, options: JoinOptions) => {
      const [{ joinHost }, files] = await Promise.all([import("../setup/join.ts"), filesOf(options.directory)]);
      const token = text === "-" ? readFileSync(0, "utf8") : text;
      const endpoint = parseEndpoint(address)?.text ?? formatEndpoint(bareHost(address), ports.coordinator);
      const request = {
        files,
        endpoint,
        token,
        fabric: fabricOf(options.fabric),
        hasNats: options.nats ?? false,
        hosting: options.hosting,
        nowMs: shell.clock.nowMs(),
        signal: shell.signal,
      };
      const control = parseControlToken(token);
      const { role, name, cluster, started } = await (control === undefined
        ? joinHost(request)
        : (await import("../setup/join-control.ts")).joinControlHost(request, control));
      const isRunning = control !== undefined && started.commands.length === 0;
      const store = isRunning ? [[await awaitStore(shell, `unix:${files.run}/coordinator.sock`)]] : [];
      if (options.json) shell.terminal.json({ role, name, cluster, ...startedJson(started) });
      else
        shell.terminal.lines([
          [`This host is the ${control === undefined ? role : "control host"} ${name} of the cluster ${cluster}.`],
          ...startedLines(started),
          ...store,
        ]);
      return exitCodes.done;
    }),
  );
}
