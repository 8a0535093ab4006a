/** The parts of `baton floating` with which this host gives up its addresses. */
import type { Command } from "commander";
import { action, type CommandText, durationArgument, type Host } from "../command.ts";
import { type DrainOptions, drainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import { ignorePortsOption } from "../floating/port-options.ts";
import { ignoreOption } from "../shared-options.ts";

export function registerHandover(command: (text: CommandText) => Command, host: Host): void {
  const drain = command({
    usage: "drain",
    summary: "hand this host's floating addresses to a peer, and wait until their connections have ended",
    exitCodes: "0 this host is free, 1 no peer holds an address or the deadline has passed, 3 the drain is refused",
    examples: [
      { command: "baton floating drain --dry-run", what: "which connections would break?" },
      { command: "baton floating drain --deadline 10m --on-deadline cut", what: "before an upgrade" },
    ],
  }).action(
    action(host, async (options: DrainOptions & FloatingOptions) =>
      (await import("../floating/drain.ts")).drain(host.shell, { ...options, endsAtReboot: true }),
    ),
  );
  drain.option("--dry-run", "only say what the drain would keep and break");
  for (const option of drainOptions()) drain.addOption(option);
  drain
    .addOption(ignorePortsOption())
    .addOption(ignoreOption())
    .option("--ignore-checks", "drain although a check of keepalived has lowered a peer's priority");

  command({
    usage: "resume",
    summary: "let this host hold its floating addresses again after a drain",
    examples: [{ command: "baton floating resume", what: "they return if keepalived preempts" }],
  })
    .option(
      "--wait-for-servers <duration>",
      "wait this long for a stopped server, and then stay drained (default: only warn)",
      durationArgument,
    )
    .action(
      action(host, async (options: FloatingOptions & { readonly waitForServers?: number }) =>
        (await import("../floating/resume.ts")).resume(host.shell, {
          ...options,
          onlyUndoes: true,
          waitMs: options.waitForServers,
        }),
      ),
    );
}
