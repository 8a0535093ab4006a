/** `baton status` on a host that has floating addresses and no cluster. */

import { count } from "../../../src/core/status/words.ts";
import { Census } from "../../../src/floating/census.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { version } from "../../../src/runtime/version.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { readFloating } from "../floating/host-config.ts";
import { findingLines } from "../render/status.ts";
import type { CommonOptions, Shell } from "../shell.ts";

const widthMax = 120;

export async function showFloating({ terminal, env }: Shell, options: CommonOptions): Promise<ExitCode> {
  const directory = env["BATON_DIRECTORY"];
  const addresses = (await readFloating(directory === undefined ? {} : { directory }))?.served ?? [];
  using census = new Census();
  const findings = troublesOf(surveyPeers(census, addresses)).map(({ found, next }) => {
    return { id: "floating-peer", severity: "warning" as const, text: found, next };
  });
  const health = findings.length === 0 ? "healthy" : "degraded";
  if (options.json) terminal.json({ health, findings, floatingAddresses: addresses.length });
  else
    terminal.lines([
      [
        `This host is ${health}. It has ${count(addresses.length, "floating address", "floating addresses")}, baton ${version} and no cluster.`,
      ],
      ...findings.flatMap((finding) => findingLines(finding, terminal.style().width || widthMax)),
      ["baton floating  shows the holders and the peers."],
    ]);
  return findings.length === 0 ? exitCodes.done : exitCodes.failed;
}
