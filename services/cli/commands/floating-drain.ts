/** The parts of `baton floating` with which this host gives up its addresses. */
import type { Command } from "commander";
import { action, type CommandText, type Host } from "../command.ts";
import { type DrainOptions, drainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import { limitArgument, type ShutdownLimit } from "../shutdown/limit.ts";
import { describeShutdown, expectShutdownUnits, setShutdownLimit } from "../shutdown/units.ts";

export function registerHandover(command: (text: CommandText) => Command, host: Host): void {
  const drain = command({
    usage: "drain",
    summary: "hand this host's floating addresses to a peer, and wait until their connections have ended",
    exitCodes: "0 this host is free, 1 no peer holds an address or the deadline has passed, 3 no peer is ready",
    examples: [{ command: "baton floating drain --deadline 10m --on-deadline cut", what: "before an upgrade" }],
  }).action(
    action(host, async (options: DrainOptions & FloatingOptions) =>
      (await import("../floating/drain.ts")).drain(host.shell, options),
    ),
  );
  for (const option of drainOptions()) drain.addOption(option);

  command({
    usage: "resume",
    summary: "let this host hold its floating addresses again after a drain",
    examples: [{ command: "baton floating resume", what: "they return if keepalived preempts" }],
  }).action(
    action(host, async (options: FloatingOptions) =>
      (await import("../floating/drain.ts")).resume(host.shell, options),
    ),
  );
}

/** The command refuses before it has changed anything, and sets the limit only if it succeeds. */
export function addShutdownOption(add: Command, { shell }: Host): void {
  const given = () => add.opts<FloatingOptions & { drainAtShutdown?: ShutdownLimit; dryRun?: true }>();
  add
    .option(
      "--drain-at-shutdown <duration>",
      "drain before each shutdown, for at most this long, or off",
      limitArgument,
    )
    .hook("preAction", () => {
      const { drainAtShutdown: limit, directory, dryRun } = given();
      if (typeof limit === "number" && !dryRun) expectShutdownUnits(directory);
    })
    .hook("postAction", async () => {
      const { drainAtShutdown: limit, directory, dryRun, json } = given();
      if (limit === undefined || directory !== undefined || dryRun) return;
      setShutdownLimit(limit);
      if (limit !== "off") await (await import("../shutdown/obstacle.ts")).warnOfObstacle(shell);
      if (!json) shell.terminal.lines([[describeShutdown(limit)]]);
    });
}
