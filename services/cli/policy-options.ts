/** Options of the commands that start remaps, and the policy that follows from them. */

import { type Command, InvalidArgumentError, Option } from "commander";
import { type Check, checkForms, parseCheck } from "../../src/core/api/check.ts";
import type { ChannelKind, RemapPolicy, ReturnPath, UnknownPolicy } from "../../src/core/api/policy.ts";
import { defaultUdpPolicy, parseUdpChoice } from "../../src/core/api/udp-policy.ts";
import type { Port } from "../../src/core/flow/port.ts";
import { durationArgument } from "./command.ts";
import type { OptionGroups } from "./option-groups.ts";
import { type DeadlineAction, onDeadlineOption, singlePortsOption } from "./shared-options.ts";

export interface PolicyOptions {
  readonly deadline?: number;
  readonly onDeadline?: DeadlineAction;
  readonly linger?: number;
  readonly unknown?: UnknownPolicy;
  readonly return?: ReturnPath;
  readonly channel?: ChannelKind | "auto";
  readonly follow: boolean;
  /** The values of all --udp. */
  readonly udp?: readonly string[];
  readonly udpIdle?: number;
  readonly offlineSource?: true;
  readonly affinity?: "none" | "client";
  readonly affinityGrace?: number;
  readonly steer?: "gateway" | "source";
  readonly port?: readonly Port[];
  readonly check?: readonly Check[];
  readonly skipChecks?: true;
  readonly skipSegmentProof?: true;
  readonly onFailure?: "wait" | "return";
  readonly share?: number;
  readonly ramp?: number;
  readonly cutOver?: number;
  readonly closeIdle?: number;
}

const affinityGraceMs = 60_000;

/** The headings of the options below, except for the deadline's, which are among each command's common ones. */
export const policyGroups: OptionGroups = {
  "Checks of the target": ["--check", "--on-failure", "--skip-checks", "--skip-segment-proof"],
  "A gradual move": ["--share", "--ramp"],
  "The end of old connections": ["--close-idle", "--cut-over", "--linger", "--no-follow", "--offline-source"],
  "UDP and sessions": ["--udp", "--udp-idle", "--affinity", "--affinity-grace"],
  "Forwarding between the hosts": ["--channel", "--return", "--unknown"],
};

export function addPolicyOptions(command: Command): Command {
  for (const option of gradualOptions()) command.addOption(option);
  return command
    .option("--deadline <duration>", "maximum duration of the drain (default: no limit)", durationArgument)
    .addOption(onDeadlineOption("wait"))
    .option("--linger <duration>", "end the drain after this time without connections (default: 10s)", durationArgument)
    .addOption(
      choice(
        "--unknown <what>",
        "packets of unknown connections at the target: forward them to the source (follow, the default), drop them, or reset the connection",
        ["follow", "drop", "reset"],
      ),
    )
    .addOption(
      choice(
        "--return <path>",
        "the source sends replies of old connections through the target (channel, the default) or by its own routes (direct)",
        ["channel", "direct"],
      ),
    )
    .addOption(
      choice(
        "--channel <kind>",
        "type of the path from the target to the source (default: auto, which says why it chose)",
        ["auto", "direct", "vxlan", "ipip", "gre", "wireguard", "ssh"],
      ),
    )
    .addOption(affinityOption())
    .addOption(affinityGraceOption())
    .option("--no-follow", "move the address at once; open connections break")
    .addOption(udpOption())
    .addOption(udpIdleOption())
    .option("--offline-source", "run the source agent's offlineHook at the end of the remap");
}

const duration = (flags: string, what: string): Option => new Option(flags, what).argParser(durationArgument);

function gradualOptions(): Option[] {
  return [
    checkOption("a check that must pass at the target before the address moves, and at the end"),
    new Option(
      "--skip-checks",
      "leave out the checks that the address has from `baton addresses set`, and the test that the target is on its LAN",
    ),
    new Option("--skip-segment-proof", "leave out only the test that the target is on its LAN"),
    choice(
      "--on-failure <what>",
      "if a check fails or old connections stall after the address has moved, keep the remap open (wait, the default) or move the address back (return)",
      ["wait", "return"],
    ),
    new Option("--share <percent>", "the target's share of new connections, such as 10% (default: all)").argParser(
      percentArgument,
    ),
    duration("--ramp <duration>", "raise the share to 100% over this time, while the checks pass"),
    ...cutOptions(),
  ];
}

export function cutOptions(): Option[] {
  return [
    duration("--cut-over <duration>", "spread a cut over this time, idle connections first (default: all at once)"),
    duration("--close-idle <duration>", "reset old TCP connections that have carried no data for this time"),
  ];
}

export function checkOption(what: string): Option {
  const forms =
    "tcp:5432, http:8080/healthz, https://www.example.com/healthz, or a name from the agent's configuration; can be repeated";
  return new Option("--check <check>", `${what}: ${forms}`).argParser(
    (text, earlier: readonly Check[] | false = []) => {
      const check = parseCheck(text);
      if (check === undefined) throw new InvalidArgumentError(`Expected ${checkForms}.`);
      return [...new Set([...(earlier || []), check])];
    },
  );
}

export function percentArgument(text: string): number {
  const percent = Number(/^(\d{1,3}) ?%?$/.exec(text.trim())?.[1]);
  if (!(percent <= 100)) throw new InvalidArgumentError("Expected a whole percentage from 0% to 100%.");
  return percent;
}

export function steerOption(): Option {
  const what =
    "the gateways send the address to the target (gateway, the default), or stay as they are while the source passes new connections on (source)";
  return choice("--steer <where>", what, ["gateway", "source"]);
}

export function portOption(): Option {
  return singlePortsOption("move only these ports of the address");
}

function affinityOption(): Option {
  const what =
    "while a client has connections or UDP flows at the source, its new traffic goes to the target (none, the default) or to the source, too (client)";
  return choice("--affinity <what>", what, ["none", "client"]);
}

function affinityGraceOption(): Option {
  const what = "how long --affinity client continues after the client's last connection there has ended (default: 1m)";
  return new Option("--affinity-grace <duration>", what).argParser(durationArgument).implies({ affinity: "client" });
}

function udpOption(): Option {
  const what =
    "UDP flows stay with the source (follow, the default) or move to the target at once (move). Add a port to choose for that port only, as in move:123. DNS moves by default";
  return new Option("--udp <what>", what).argParser(udpArgument);
}

function udpIdleOption(): Option {
  const what = "a UDP flow ends when the source has sent nothing for this time (default: 2m)";
  return new Option("--udp-idle <duration>", what).argParser(durationArgument);
}

function udpArgument(text: string, earlier: readonly string[] = []): readonly string[] {
  const all = [...earlier, text];
  if (parseUdpChoice(all.join()) === undefined)
    throw new InvalidArgumentError(
      "Expected follow, move, or one of them with a port, separated by commas: follow,move:123.",
    );
  return all;
}

export function choice(flags: string, description: string, choices: readonly string[]): Option {
  return new Option(flags, description).choices(choices);
}

/** Omits options that were not given, so that the coordinator's defaults apply. */
export function policyOf(options: PolicyOptions): Partial<RemapPolicy> {
  return {
    ...(options.deadline !== undefined && { deadlineMs: options.deadline }),
    // With `fail` only the command ends at the deadline.
    ...(options.onDeadline !== undefined && {
      onDeadline: options.onDeadline === "fail" ? "wait" : options.onDeadline,
    }),
    ...(options.linger !== undefined && { lingerMs: options.linger }),
    ...(options.unknown !== undefined && { unknown: options.unknown }),
    ...(options.return !== undefined && { returnPath: options.return }),
    ...(options.channel !== undefined && { channel: options.channel }),
    ...(options.steer === "source" && { steer: "source" }),
    ...(options.port && { ports: options.port }),
    ...(options.check && { checks: options.check }),
    ...(options.skipChecks && { skipChecks: true }),
    ...(options.skipSegmentProof && { skipSegmentProof: true }),
    ...(options.onFailure === "return" && { onFailure: "return" }),
    ...(options.share !== undefined && { sharePercent: options.share }),
    ...(options.ramp !== undefined && { rampMs: options.ramp }),
    ...(options.cutOver !== undefined && { cutOverMs: options.cutOver }),
    ...(options.closeIdle !== undefined && { closeIdleMs: options.closeIdle }),
    ...(!options.follow && { follow: false }),
    ...(options.offlineSource && { offlineSource: true }),
    ...(options.affinity === "client" && { clientAffinityMs: options.affinityGrace ?? affinityGraceMs }),
    ...((options.udp !== undefined || options.udpIdle !== undefined) && {
      udp: {
        ...defaultUdpPolicy,
        ...(options.udp && parseUdpChoice(options.udp.join())),
        ...(options.udpIdle !== undefined && { idleMs: options.udpIdle }),
      },
    }),
  };
}
