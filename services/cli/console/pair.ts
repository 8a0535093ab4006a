/** Connects the console to this host's floating addresses. */
import type { Finding } from "../../../src/core/status/findings.ts";
import { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { pairHealth } from "../../../src/floating/health.ts";
import type { Board } from "../../console/board.ts";
import { type PairHost, PairSource } from "../../console/pair/source.ts";
import type { Source } from "../../console/source.ts";
import { agentFile, readFloating } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";
import { judgeFloating } from "../status/floating.ts";
import { faultOf } from "./command-line.ts";

/** Fails at once without root's rights, or with a wrong configuration. */
export async function openPair({ env, clock }: Shell, board: Board): Promise<Source> {
  const options = { directory: env["BATON_DIRECTORY"] };
  let counts: CountReader | undefined;
  const readHost = async (): Promise<PairHost> => {
    const config = await readFloating(options);
    if (config === undefined) throw new Error(`${agentFile(options)} does not exist any more`);
    if (config.isInCluster) throw new Error("this host has joined a cluster: start  baton console  again");
    counts ??= new CountReader(config, clock);
    const { findings, remarks } = await judgeFloating(env, counts);
    const notes = remarks.map((text): Finding => ({ id: "floating-remark", severity: "note", text }));
    return {
      ...config,
      counts,
      findings: [...findings, ...notes],
      health: pairHealth(findings),
    };
  };
  await readHost();
  return new PairSource({ clock, readHost, faultOf }, board);
}
