/** `baton floating wait` */

import type { IpAddress } from "../../../src/core/flow/address.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { prepareForOwnLogin } from "../own-login.ts";
import { failAtClosedPipe } from "../process-end.ts";
import type { Shell } from "../shell.ts";
import { checkDrainOptions, type DrainOptions } from "./drain-options.ts";
import { followDrain } from "./follow-drain.ts";
import { type FloatingOptions, requireConfig, requireFloating } from "./host-config.ts";
import { fateOfLogin } from "./login-fate.ts";

export type WaitOptions = FloatingOptions & DrainOptions;

export async function wait(shell: Shell, named: readonly IpAddress[], options: WaitOptions): Promise<ExitCode> {
  const { terminal } = shell;
  failAtClosedPipe();
  const config = await requireConfig(options);
  checkDrainOptions(options);
  const addresses = named.length === 0 ? config.served : named.map((address) => requireFloating(config, address));
  using kernelReader = new FloatingKernelReader();
  warnOfPeers(shell, kernelReader, addresses);
  for (const { found, next } of findDatabaseWarnings(kernelReader, addresses))
    terminal.note(`warning: ${found}\nnext: ${next}`);
  prepareForOwnLogin(shell, (login) => fateOfLogin(login, addresses, options), "baton floating wait");
  await followDrain(shell, config, addresses, options);
  return exitCodes.done;
}

/** Warns of resting addresses and failed peers, because a host also looks free if the address or a peer is mistyped. */
function warnOfPeers(
  { terminal }: Shell,
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
): void {
  for (const { address } of addresses.filter((entry) => kernelReader.isResting(entry)))
    terminal.note(`warning: no drain is planned, so baton keeps no connection of ${address}\nnext: use baton drain`);
  const surveyed = surveyPeers(kernelReader, addresses);
  const troubles = troublesOf(surveyed);
  for (const { found, next } of troubles) terminal.note(`warning: ${found}\nnext: ${next}`);
  for (const [address, peers] of surveyed)
    if (troubles.length > 0 && !kernelReader.holds(address) && !peers.some(({ role }) => role === "holder"))
      terminal.note(`warning: no host is known to hold ${address}\nnext: check the address`);
}
