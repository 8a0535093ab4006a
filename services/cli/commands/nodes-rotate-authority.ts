/** `baton nodes rotate-authority`: replaces the cluster's authority, and shows which members the rotation waits for. */
import { type Command, Option } from "commander";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import type { AuthorityClient, RotationProgress } from "../../../src/cluster/rpc/client/authority-client.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { adviceFor, awaitedText, phaseText } from "../render/rotation.ts";
import { type CommonOptions, refreshOwnIdentity, type Shell, withAuthority } from "../shell.ts";

interface RotateOptions extends CommonOptions {
  readonly prepare?: true;
  readonly force?: true;
  readonly status?: true;
}

const pollMs = 1_000;
/** A running node follows within 13 s. */
const stuckMs = 30_000;
/** The coordinators wait 40 s before they go on without a member. */
const forcedStuckMs = 90_000;

export function registerRotateAuthority(group: Command, host: Host): void {
  const { shell } = host;
  addCommand(group, {
    usage: "rotate-authority",
    summary: "replace the cluster's CA and all certificates while all members run",
    examples: [
      { command: "baton nodes rotate-authority", what: "takes about a minute, or names the members that it waits for" },
      { command: "baton nodes rotate-authority --status", what: "how far it is" },
    ],
  })
    .addOption(new Option("--prepare", "stop while both CAs are valid").conflicts("force"))
    .option("--force", "revoke the members that don't follow, instead of waiting for them")
    .addOption(
      new Option("--status", "change nothing, and show how far the rotation is").conflicts(["force", "prepare"]),
    )
    .action(
      action(host, (options: RotateOptions) =>
        withAuthority(shell, options, (authority) => rotate(shell, authority, options)),
      ),
    );
}

async function rotate(shell: Shell, authority: AuthorityClient, options: RotateOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const { status = false, prepare = false, force = false, json = false } = options;
  const first = await authority.rotateAuthority(status ? {} : { begin: true, finish: !prepare, force });
  const last = status ? first : await follow(shell, authority, first, options);
  if (json) terminal.json({ ...last, awaited: last.awaited.map((one) => ({ ...one })) });
  if (status && !json) terminal.write(`${phaseText(last)}\n`);
  if (last.awaited.length === 0) return exitCodes.done;
  if (!status)
    throw new CommandFailed(
      exitCodes.failed,
      `both CAs stay valid, and the rotation goes on by itself. It waits for ${awaitedText(last)}`,
      adviceFor(last),
    );
  if (!json) terminal.write(`It waits for ${awaitedText(last)}.\nnext: ${adviceFor(last)}\n`);
  return exitCodes.done;
}

/** Returns when the rotation has ended, is held, or has waited for the same members for a while. */
async function follow(
  shell: Shell,
  authority: AuthorityClient,
  first: RotationProgress,
  options: RotateOptions,
): Promise<RotationProgress> {
  const { terminal, clock, signal } = shell;
  const { force, json } = options;
  let said = "";
  let state = "";
  let sinceMs = 0;
  let hasRenewed = false;
  for (let progress = first; ; progress = await authority.rotateAuthority()) {
    const { phase, awaited, held, generation } = progress;
    // Another coordinator may answer, and not know of the rotation yet.
    const isCurrent = generation >= first.generation;
    const text = phaseText(progress);
    if (isCurrent && text !== said && !json) terminal.write(`${text}\n`);
    said = text;
    const now = JSON.stringify([phase, awaited]);
    if (now !== state) {
      state = now;
      sinceMs = clock.monotonicMs();
    }
    const isStuck = awaited.length > 0 && clock.monotonicMs() - sinceMs > (force ? forcedStuckMs : stuckMs);
    if (isStuck || (isCurrent && (phase === "ended" || (held && phase === "renewing" && awaited.length === 0))))
      return progress;
    const own = ownIdentity()?.subject;
    if (!hasRenewed && awaited.some(({ role, name }) => role === own?.role && name === own.name)) {
      hasRenewed = true;
      await refreshOwnIdentity(shell, options);
    }
    await clock.sleep(pollMs, signal);
  }
}
