/** The parts of `baton floating` with which this host gives up its addresses. */
import type { Command } from "commander";
import { type GivenOverrides, withOverrides } from "../../../src/core/api/overrides.ts";
import { action, type CommandText, durationArgument, type Host } from "../command.ts";
import { addOverrideOptions } from "../drain/options.ts";
import { type DrainOptions, drainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";

const drainGroups: OptionGroups = {
  "Common options": ["--dry-run", "--deadline", "--on-deadline"],
  "The end of old connections": ["--close-idle", "--cut-over"],
  "Overriding a refusal": ["--ignore"],
};

export function registerHandover(command: (text: CommandText) => Command, host: Host): void {
  const drain = command({
    usage: "drain",
    summary: "the older form of `baton drain`",
    details:
      "`baton drain` is the usual way to take a host out of service.\n\n" +
      "This command hands the host's floating addresses to a peer, and waits until their connections have ended. " +
      "A reboot ends this drain, while a host stays drained after `baton drain` until you resume it.",
    exitCodes: "0 this host is free, 1 no peer holds an address or the deadline has passed, 3 the drain is refused",
    examples: [
      { command: "baton floating drain --dry-run", what: "which connections would break?" },
      { command: "baton floating drain --deadline 10m --on-deadline cut", what: "before an upgrade" },
    ],
  }).action(
    action(host, async (options: DrainOptions & FloatingOptions & GivenOverrides) =>
      (await import("../floating/drain.ts")).drain(host.shell, { ...withOverrides(options), endsAtReboot: true }),
    ),
  );
  drain.option("--dry-run", "only say what the drain would keep and break");
  for (const option of drainOptions()) drain.addOption(option);
  withOptionGroups(addOverrideOptions(drain), drainGroups);

  command({
    usage: "resume",
    summary: "the older form of `baton resume`",
    details:
      "`baton resume` is the usual way to bring a host back after `baton drain`.\n\n" +
      "This command lets the host hold its floating addresses again. By default it does not wait for the host's servers.",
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
