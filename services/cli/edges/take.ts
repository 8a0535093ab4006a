/** Asks the agent of this host to take an address, and waits for its answer. */
import { TakeRequests, takeDeadlineMs } from "../../../src/agent/claims/take-requests.ts";
import { logCommand } from "../../../src/core/api/log-command.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { lockHolderPid } from "../../../src/host/kernel/host-lock.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type FloatingOptions, readFloating } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";

export interface TakeOptions extends FloatingOptions {
  readonly force?: true;
}

const lookMs = 50;

export async function take(
  { clock, signal, terminal }: Shell,
  address: IpAddress,
  options: TakeOptions,
): Promise<ExitCode> {
  const { refused, failed, done } = exitCodes;
  const config = await readFloating(options);
  if (config?.isInCluster !== true)
    throw new CommandFailed(
      refused,
      "this host is no instance of a cluster",
      "run the command on the instance that is to get the address",
    );
  if (config.served.some((one) => one.address === address))
    throw new CommandFailed(refused, `${address} is a floating address`, "move it with the program that manages it");
  if ((await lockHolderPid()) === "none")
    throw new CommandFailed(refused, "the agent of this host does not run", "start it: systemctl start baton-agent");
  const requests = new TakeRequests(config.stateDirectory);
  using _request = requests.put({ address, isForced: options.force === true }, clock.nowMs());
  const endMs = clock.monotonicMs() + takeDeadlineMs;
  while (requests.answerTo(address) === undefined && clock.monotonicMs() < endMs) await clock.sleep(lookMs, signal);
  const refusal = requests.answerTo(address);
  if (refusal === undefined)
    throw new CommandFailed(
      failed,
      "the agent has not answered",
      `it needs this version, and a state from a coordinator; read its log:  ${logCommand("agent")}`,
    );
  if (refusal !== "") {
    const [found = refusal, next = "check the address"] = refusal.split(": ");
    throw new CommandFailed(refused, found, next);
  }
  if (options.json) terminal.json({ taken: address });
  else
    terminal.lines([[`This host announces ${address}. The next leader adopts that, if the cluster has the address.`]]);
  return done;
}
