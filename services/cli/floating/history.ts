/** `baton floating history` */
import { HistoryFile } from "../../../src/floating/history/history-file.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { moveJson, moveTable } from "../render/moves.ts";
import type { Shell } from "../shell.ts";
import { type FloatingOptions, readFloating } from "./host-config.ts";

export async function history({ terminal }: Shell, options: FloatingOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  const moves = config === undefined ? [] : new HistoryFile(config, terminal.note).moves();
  if (options.json) terminal.json(moves.map(moveJson));
  else terminal.lines(moveTable(moves));
  return exitCodes.done;
}
