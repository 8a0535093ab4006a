/** Finds out which host a drain or a resume is about, and whether that host is in a pair, in a cluster, or in both. */
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { readFloating } from "../floating/host-config.ts";
import type { HostOptions } from "./options.ts";

export interface Subject {
  /** The command runs on that host. */
  readonly isHere: boolean;
  /** The host has floating addresses, and the command runs there. */
  readonly isInPair: boolean;
  /** The host's name in its cluster. */
  readonly instance: string | undefined;
}

export async function findSubject(command: string, named: string | undefined, options: HostOptions): Promise<Subject> {
  // Only root can read the agent's files, and a user with a certificate needs none of them.
  const isUser = named !== undefined && process.getuid?.() !== 0;
  const config = isUser || !hostSettings(options.directory).agent ? undefined : await readFloating(options);
  if (config !== undefined && (named ?? config.name) === config.name) {
    const isInPair = config.served.length > 0 || !config.isInCluster;
    return { isHere: true, isInPair, instance: config.isInCluster ? config.name : undefined };
  }
  if (named !== undefined) return { isHere: false, isInPair: false, instance: named };
  throw new CommandFailed(
    exitCodes.wrongUsage,
    "this host has no agent, so baton moves no address from it or to it",
    `name an instance of a cluster:  baton ${command} INSTANCE. To set up a keepalived pair:  baton floating init`,
  );
}
