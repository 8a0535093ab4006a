/** `baton status` on a host that has floating addresses and no cluster. */

import type { Finding } from "../../../src/core/status/findings.ts";
import { count } from "../../../src/core/status/words.ts";
import type { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { version } from "../../../src/runtime/version.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { readFloating } from "../floating/host-config.ts";
import { describeHost, type HostDescription } from "../floating/list.ts";
import { findingLines } from "../render/status.ts";
import type { CommonOptions, Shell } from "../shell.ts";

export async function judgeFloating(
  env: NodeJS.ProcessEnv,
  reader?: CountReader,
): Promise<HostDescription & { readonly findings: readonly Finding[] }> {
  const host = describeHost(await readFloating({ directory: env["BATON_DIRECTORY"] }), reader);
  const findings = Object.entries(host.troubles).flatMap(([id, some]) =>
    some.map(({ found, next }): Finding => ({ id, severity: "warning", text: found, next })),
  );
  return { ...host, findings };
}

export async function showFloating({ terminal, env }: Shell, options: CommonOptions): Promise<ExitCode> {
  const { views: addresses, lines, findings } = await judgeFloating(env);
  const health = findings.length === 0 ? "healthy" : "degraded";
  if (options.json)
    terminal.json({
      health,
      findings: findings.map((one) => ({ ...one })),
      floatingAddresses: addresses.length,
      floating: addresses,
    });
  else
    terminal.lines([
      [
        `This host is ${health}. It has ${count(addresses.length, "floating address", "floating addresses")}, baton ${version} and no cluster.`,
      ],
      ...findings.flatMap((finding) => findingLines(finding, terminal.style().width)),
      [],
      ...lines,
    ]);
  return findings.length === 0 ? exitCodes.done : exitCodes.failed;
}
