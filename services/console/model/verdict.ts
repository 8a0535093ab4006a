/** One sentence about how a remap or a move has ended. Pure. */
import type { RemapOutcome } from "../../../src/core/api/remap.ts";
import { type Closed, lostText } from "../../../src/core/api/report.ts";
import { counted } from "../../../src/core/api/units.ts";
import type { MoveRow, RemapRow } from "./tables.ts";

type Verdict = readonly [tone: "good" | "warn" | "bad" | "plain", text: string];

function interruptedText({ interrupted = 0, ended }: Closed): string {
  const connections = counted(interrupted, "connection");
  const areAllReset = interrupted === ended?.resetByServer;
  return areAllReset ? ` The server has reset ${connections}.` : ` ${connections} ended when the server stopped.`;
}

const verdicts: Readonly<Record<RemapOutcome, (remap: RemapRow) => Verdict>> = {
  completed(remap) {
    const moved = `The address has moved to ${remap.target}`;
    if (!remap.policy.follow) return ["warn", `${moved} at once, without its connections.`];
    if (remap.flows.lost > 0 || remap.flowsUnknown)
      return ["bad", `${moved}, and ${remap.source} has lost ${lostText(remap)}.`];
    if (remap.flows.interrupted) return ["warn", `${moved}.${interruptedText(remap.flows)}`];
    return ["good", `${moved}, and ${remap.source} has finished its connections.`];
  },
  cut: ({ target, flows }) => [
    "warn",
    `The address has moved to ${target}. The cut has reset ${counted(flows.cut, "connection")}.`,
  ],
  "source-lost": (remap) => [
    "bad",
    `${remap.source} failed${remap.failover === undefined ? " during the drain" : ""}, and lost ${lostText(remap)}.`,
  ],
  "target-lost": ({ target }) => ["bad", `${target} failed during the remap.`],
  aborted: ({ source }) => ["plain", `The remap was aborted, and the address has stayed at ${source}.`],
};

export function verdictOf(remap: RemapRow): Verdict {
  const { source, returned, outcome = "completed" } = remap;
  if (returned === undefined || outcome === "source-lost") return verdicts[outcome](remap);
  return ["warn", `The address has returned to ${source}, because ${returned}.`];
}

const moveVerdicts: Readonly<Record<MoveRow["state"], (move: MoveRow) => Verdict>> = {
  arrived: ({ source = "the old holder", target }) => [
    "plain",
    `The address has come to ${target}. Only ${source} has the figures of the drain.`,
  ],
  unplanned: () => ["warn", "The move was not planned, so baton has kept no connection."],
  draining: ({ source, remaining }) => ["warn", `${source} still has ${counted(remaining, "connection")}.`],
  drained: ({ source, target }) =>
    target === undefined
      ? ["warn", `The address has left ${source}, and no peer has reported it. Its connections may have broken.`]
      : ["good", `The address has moved to ${target}, and the drain of ${source} has ended.`],
  returned: ({ source }) => ["warn", `The address has returned to ${source} during the drain.`],
  rebooted: ({ source, lost }) => [
    "bad",
    `${source} rebooted during the drain, and lost ${counted(lost, "connection")}.`,
  ],
};

export function verdictOfMove(move: MoveRow): Verdict {
  const [tone, text] = moveVerdicts[move.state](move);
  const harm = [
    move.interrupted ? interruptedText(move) : "",
    move.cut > 0 ? ` A cut has reset ${counted(move.cut, "connection")}.` : "",
    move.letGo > 0 ? ` baton has given up ${counted(move.letGo, "connection")}.` : "",
  ].join("");
  return [harm === "" || tone === "bad" ? tone : "warn", text + harm];
}
