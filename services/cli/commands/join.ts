/** `baton join`: adds this host to a secure cluster. */

import { readFileSync } from "node:fs";
import type { Command } from "commander";
import { parseControlToken } from "../../../src/cluster/authority/control-token.ts";
import { parseReusableToken } from "../../../src/cluster/authority/reusable-token.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { bareHost, formatEndpoint, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { catalogue } from "../catalogue.ts";
import { action, type Host, hostArgument } from "../command.ts";
import { withExamples } from "../examples.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { awaitStore } from "../members/control-hosts.ts";
import { commaList } from "../repeated-options.ts";
import { directoryText, fabricOf, filesOf, listOf, startedJson, startedLines } from "../setup/command-parts.ts";
import type { JoinedHost } from "../setup/join.ts";
import type { ReusableJoinOptions } from "../setup/join-reusable.ts";

interface JoinOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly fabric?: string;
  readonly name?: string;
  readonly nats?: true;
  readonly hosting?: boolean;
}

export function registerJoin(program: Command, host: Host): void {
  const { shell } = host;
  const command = program
    .command("join")
    .description(catalogue.join.summary)
    .argument("<coordinator>", "address of a coordinator; with a reusable token, a comma-separated list", hostArgument)
    .argument("<token>", "token from `baton init` or `baton nodes`; - reads it from standard input")
    .option("--name <name>", "with a reusable token: name of this host (default: prefix, host name and random digits)")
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
      const files = await filesOf(options.directory);
      const token = text === "-" ? readFileSync(0, "utf8") : text;
      const endpoints = listOf(address).map(endpointOf);
      const request = {
        files,
        endpoint: endpoints[0] ?? address,
        endpoints,
        name: options.name,
        shell,
        token,
        fabric: fabricOf(options.fabric),
        hasNats: options.nats ?? false,
        hosting: options.hosting,
        nowMs: shell.clock.nowMs(),
        signal: shell.signal,
      };
      const control = parseControlToken(token);
      const { role, name, cluster, started } = await joinByToken(request);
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

function endpointOf(address: string): string {
  return parseEndpoint(address)?.text ?? formatEndpoint(bareHost(address), ports.coordinator);
}

async function joinByToken(request: ReusableJoinOptions): Promise<JoinedHost> {
  const reusable = parseReusableToken(request.token);
  if (reusable !== undefined)
    return await (await import("../setup/join-reusable.ts")).joinWithReusable(request, reusable);
  if (request.name !== undefined || request.endpoints.length > 1)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `only a complete reusable token allows ${request.name === undefined ? "several coordinators" : "--name"}`,
      "copy the whole line that `baton init` or `baton nodes` printed",
    );
  const control = parseControlToken(request.token);
  if (control !== undefined) return await (await import("../setup/join-control.ts")).joinControlHost(request, control);
  return await (await import("../setup/join.ts")).joinHost(request);
}
