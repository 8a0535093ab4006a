/** Renders the results of the two pairs side by side. */
import type { Paint } from "../text.ts";
import {
  datagramTally,
  type MoveOutcome,
  type Outcome,
  type Tally,
  tcpTally,
  udpTally,
  visitTally,
} from "./outcome.ts";

const titleWidth = 44;
const cellWidth = 16;

const measures: readonly (readonly [string, (outcome: MoveOutcome) => Tally])[] = [
  ["TCP connections broken", tcpTally],
  ["UDP flows that changed their server", udpTally],
  ["datagrams lost", datagramTally],
];

export function comparisonLines(alone: Outcome, withBaton: Outcome, faults: readonly string[], paint: Paint): string[] {
  const sides = [alone, withBaton];
  const cell = ({ broken, all }: Tally): string =>
    paint(broken === 0 ? "green" : "red", `${broken} of ${all}`.padStart(cellWidth));
  const row = (title: string, tallies: readonly Tally[]): string =>
    title.padEnd(titleWidth) + tallies.map(cell).join("");
  const heads = ["without baton", "with baton"].map((head) => head.padStart(cellWidth)).join("");
  const ofMoves = withBaton.moves.flatMap(({ move }, index) => {
    const outcomes = sides.flatMap((side) => side.moves[index] ?? []);
    return [move.title, ...measures.map(([title, tally]) => row(`  ${title}`, outcomes.map(tally)))];
  });
  const verdict =
    faults.length === 0
      ? [paint("green", "PASSED: with baton, both moves kept every connection. Every byte was checked.")]
      : [paint("red", "FAILED:"), ...faults.map((fault) => `  ${fault}`)];
  return [
    "",
    paint("bold", " ".repeat(titleWidth) + heads),
    ...ofMoves,
    row("short connections that failed meanwhile", sides.map(visitTally)),
    "",
    ...verdict,
  ];
}
