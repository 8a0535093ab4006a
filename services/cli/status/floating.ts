/** `baton status` on a host that has floating addresses and no cluster. */

import type { Finding } from "../../../src/core/status/findings.ts";
import { count } from "../../../src/core/status/words.ts";
import type { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { pairHealth } from "../../../src/floating/health.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { findPortRisks } from "../../../src/floating/ports/undecided.ts";
import { hostSettings, writtenDirectories } from "../../../src/runtime/host-settings.ts";
import { version } from "../../../src/runtime/version.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { agentFile, readFloating } from "../floating/host-config.ts";
import { describeHost, type HostDescription } from "../floating/list.ts";
import { screen } from "../render/status.ts";
import type { CommonOptions, Shell } from "../shell.ts";
import { judgeDisks } from "../stalled-disk.ts";

export async function judgeFloating(env: NodeJS.ProcessEnv, reader?: CountReader): Promise<HostDescription> {
  return describeHost(await readFloating({ directory: env["BATON_DIRECTORY"] }), reader);
}

/** They take a look at all processes and sockets, and don't change the host's health. */
export async function findPortNotes(env: NodeJS.ProcessEnv): Promise<Finding[]> {
  const options = { directory: env["BATON_DIRECTORY"] };
  const config = await readFloating(options);
  using kernelReader = new FloatingKernelReader();
  return findPortRisks(kernelReader, config?.floating ?? [], agentFile(options)).map(({ found, next }) => ({
    id: "floating-port",
    severity: "note",
    text: found,
    next,
  }));
}

export async function showFloating({ terminal, env }: Shell, options: CommonOptions): Promise<ExitCode> {
  const ofDisks = await judgeDisks(writtenDirectories(hostSettings(env["BATON_DIRECTORY"])));
  const { views: addresses, hosts, drainNotes, remarks, findings: ofAddresses } = await judgeFloating(env);
  const findings = [...ofDisks, ...ofAddresses, ...drainNotes, ...(await findPortNotes(env))];
  const health = pairHealth(ofAddresses, ofDisks.length > 0);
  if (options.json)
    terminal.json({
      health,
      findings: findings.map((one) => ({ ...one })),
      floatingAddresses: addresses.length,
      floating: addresses,
      hosts: hosts.map((host) => ({ ...host })),
    });
  else {
    const text = `This host is ${health}. It has ${count(addresses.length, "floating address", "floating addresses")}, baton ${version} and no cluster.`;
    const footer = remarks.map((remark) => [remark]);
    terminal.lines(screen({ findings, verdict: { text, health }, hosts, footer }, terminal.style().width));
  }
  return health === "healthy" ? exitCodes.done : exitCodes.failed;
}
