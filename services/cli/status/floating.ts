/** `baton status` on a host that has floating addresses and no cluster. */

import { count } from "../../../src/core/status/words.ts";
import { version } from "../../../src/runtime/version.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { readFloating } from "../floating/host-config.ts";
import { describeHost } from "../floating/list.ts";
import { findingLines } from "../render/status.ts";
import type { CommonOptions, Shell } from "../shell.ts";

const widthMax = 120;

export async function showFloating({ terminal, env }: Shell, options: CommonOptions): Promise<ExitCode> {
  const { views: addresses, lines, troubles } = describeHost(await readFloating({ directory: env["BATON_DIRECTORY"] }));
  const findings = Object.entries(troubles).flatMap(([id, some]) =>
    some.map(({ found, next }) => ({ id, severity: "warning" as const, text: found, next })),
  );
  const health = findings.length === 0 ? "healthy" : "degraded";
  if (options.json) terminal.json({ health, findings, floatingAddresses: addresses.length, floating: addresses });
  else
    terminal.lines([
      [
        `This host is ${health}. It has ${count(addresses.length, "floating address", "floating addresses")}, baton ${version} and no cluster.`,
      ],
      ...findings.flatMap((finding) => findingLines(finding, terminal.style().width || widthMax)),
      [],
      ...lines,
    ]);
  return findings.length === 0 ? exitCodes.done : exitCodes.failed;
}
