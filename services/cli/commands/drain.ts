/** `baton drain` and `baton resume`: take a host of a pair or a cluster out of service, and bring it back. */
import { type Command, Option } from "commander";
import { withOverrides } from "../../../src/core/api/overrides.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, durationArgument, type Host } from "../command.ts";
import { addOverrideOptions, type HostOptions } from "../drain/options.ts";
import { drainOptions } from "../floating/drain-options.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { checkOption } from "../policy-options.ts";
import { failAtClosedPipe } from "../process-end.ts";

const drainGroups: OptionGroups = {
  "Common options": ["--dry-run", "--deadline", "--on-deadline", "--to", "--check"],
  "The end of old connections": ["--close-idle", "--cut-over"],
  "Overriding a refusal": ["--ignore"],
};

const resumeGroups: OptionGroups = {
  "Common options": ["--dry-run", "--deadline", "--check"],
  "Overriding a refusal": ["--ignore"],
};

export function registerDrain(program: Command, host: Host): void {
  const drain = addCommand(program, {
    usage: "drain",
    summary: catalogue.drain.summary,
    details:
      "New connections go to another host at once, and open ones finish on the drained host. " +
      "The command refuses if no other host would serve the clients.\n\n" +
      "A drained host gets no new addresses. " +
      "If its agent stores shards, which are parts of a cluster's table of connections, they move to other hosts.\n\n" +
      "After Ctrl-C the host stays drained, and you can repeat the command.",
    exitCodes: "0 you can switch the host off now, 1 the host is still in use, 3 refused, and no address has moved",
    examples: [
      { command: "baton drain", what: "before you reboot this host" },
      { command: "baton drain --deadline 10m --on-deadline cut", what: "reset what is left after ten minutes" },
      { command: "baton drain vm-a --dry-run", what: "show the plan for an instance of the cluster" },
    ],
  });
  for (const option of drainOptions()) drain.addOption(option);
  drain.option("--to <instance...>", "in a cluster, the possible targets (default: all other instances)");
  addShared(drain, host, "drainHost");
  withOptionGroups(drain, drainGroups);

  const resume = addCommand(program, {
    usage: "resume",
    summary: catalogue.resume.summary,
    details:
      "The command first waits until a server listens again at each port that the host served before the drain. " +
      "A cluster then moves the host's addresses back. " +
      "With keepalived, the addresses return only if it prefers this host.",
    exitCodes: "0 the host is in service, 1 an address did not come back, 3 refused, and the host stays drained",
    examples: [
      { command: "baton resume", what: "after the reboot" },
      { command: "baton resume vm-a --deadline 15m", what: "for an instance whose servers start slowly" },
    ],
  }).option("--deadline <duration>", "stop waiting for the servers after this time (default: 5m)", durationArgument);
  addShared(resume, host, "resumeHost");
  withOptionGroups(resume, resumeGroups);
}

function addShared(command: Command, host: Host, run: "drainHost" | "resumeHost"): void {
  addOverrideOptions(command)
    .argument("[instance]", "an instance of the cluster (default: this host)")
    .addOption(checkOption("a check that must pass at the host that gets the clients"))
    .option("--dry-run", "only show the plan")
    .addOption(new Option("--directory <directory>", "where this host's configuration is").env("BATON_DIRECTORY"))
    .hook("preAction", failAtClosedPipe)
    .action(
      action(host, async (instance: string | undefined, options: HostOptions) =>
        (await import("../drain/host.ts"))[run](host.shell, instance, withOverrides(options)),
      ),
    );
}
