/** Draws how the old connections of a remap fall and the new ones rise, with the phases marked. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { formatCount } from "../../../../src/core/api/units.ts";
import { endMsOf, type Sample } from "../../model/curve.ts";
import type { RemapRow } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Empty } from "../parts/layout.tsx";
import { roughly } from "../parts/time.tsx";

const heightPx = 230;
const font = "12px Inter, system-ui, sans-serif";
const tickSeconds = [
  0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1_800, 3_600, 10_800, 43_200, 86_400, 604_800,
];
const tickCounts = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9].flatMap((power) => [1, 2, 5].map((digit) => digit * 10 ** power));

/** Seconds since the remap's start at which a phase began. */
type Mark = readonly [seconds: number, phase: string];

export function Chart({ remap, curve }: { readonly remap: RemapRow; readonly curve: readonly Sample[] }): JSX.Element {
  if (remap.flowsUnknown) return <Empty>The connections of {remap.source} are unknown.</Empty>;
  if (curve.length === 0)
    return (
      <Empty>
        {endMsOf(remap)
          ? "The remap ended before the switch, so no connection was touched."
          : "The curves begin at the switch."}
      </Empty>
    );
  const { source, target, phaseAtMs, flows } = remap;
  // The last sample has the report's figures, even if a later one has come by another way.
  const current = curve.with(-1, [curve.at(-1)?.[0] ?? 0, flows.remaining, flows.newAtTarget]);
  return <Curves curve={current} source={source} target={target} phaseAtMs={phaseAtMs} />;
}

interface CurvesProps extends Pick<RemapRow, "source" | "phaseAtMs"> {
  readonly curve: readonly Sample[];
  /** Absent: its connections are not known. */
  readonly target?: string;
}

export function Curves({ curve, source, target, phaseAtMs }: CurvesProps): JSX.Element | null {
  const { nowMs, isLive, notes } = useCluster();
  const [pointed, setPointed] = useState<number | undefined>();
  const [first, last] = [curve[0], curve.at(-1)];
  if (first === undefined || last === undefined) return null;
  const startMs = phaseAtMs.preparing ?? phaseAtMs.draining ?? first[0];
  const untilMs = endMsOf({ phaseAtMs }) ?? (isLive ? nowMs : (notes.link?.confirmedAtMs ?? 0));
  const samples: readonly Sample[] = [
    [phaseAtMs.preparing ?? first[0], first[1], 0],
    ...curve,
    [Math.max(untilMs, last[0] + 1), last[1], last[2]],
  ];
  const [atMs, old, fresh] = samples[pointed ?? -1] ?? last;
  const data: uPlot.AlignedData = [
    samples.map(([ms]) => (ms - startMs) / 1_000),
    samples.map((one) => one[1]),
    samples.map((one) => (target === undefined ? null : one[2])),
  ];
  const marks = Object.entries(phaseAtMs)
    .filter(([, ms]) => ms >= (samples[0]?.[0] ?? 0))
    .map(([phase, ms]): Mark => [(ms - startMs) / 1_000, phase]);
  const ofTarget = target === undefined ? "" : `, and new ones from 0 to ${last[2]}`;
  const summary = `Old connections went from ${first[1]} to ${last[1]}${ofTarget}.`;
  return (
    <div class="chart">
      <p class="legend">
        <span class="old">
          <b>{formatCount(old)}</b> old, open at {source}
        </span>
        {target !== undefined && (
          <span class="fresh">
            <b>{formatCount(fresh)}</b> new, accepted by {target} since the switch (right axis)
          </span>
        )}
        {pointed !== undefined && <span class="dim">after {roughly(atMs - startMs)}</span>}
      </p>
      <div role="img" aria-label={summary} data-samples={curve.length}>
        <Plot data={data} marks={marks} onPoint={setPointed} />
      </div>
    </div>
  );
}

interface PlotProps {
  readonly data: uPlot.AlignedData;
  readonly marks: readonly Mark[];
  onPoint(index: number | undefined): void;
}

function Plot({ data, marks, onPoint }: PlotProps): JSX.Element {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const currentMarks = useRef(marks);
  currentMarks.current = marks;
  useLayoutEffect(() => {
    const element = holder.current;
    if (element === null) return undefined;
    const hooks = {
      draw: [(self: uPlot) => drawMarks(self, currentMarks.current)],
      setCursor: [(self: uPlot) => onPoint(self.cursor.idx ?? undefined)],
    };
    const made = new uPlot({ ...plotOptions, width: element.clientWidth, hooks }, data, element);
    plot.current = made;
    const sizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: heightPx }));
    sizes.observe(element);
    const [scheme, redraw] = [matchMedia("(prefers-color-scheme: dark)"), () => made.redraw()];
    scheme.addEventListener("change", redraw);
    return () => {
      scheme.removeEventListener("change", redraw);
      sizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData(data), [data]);
  return <div ref={holder} />;
}

/** Read at each drawing, so that the chart follows the colour scheme. */
function colour(name: string, alpha = ""): () => string {
  return () => getComputedStyle(document.body).getPropertyValue(name).trim() + alpha;
}

const axis = { stroke: colour("--dim"), font, ticks: { show: false }, grid: { stroke: colour("--line"), width: 1 } };
const series = (name: string): uPlot.Series => ({
  stroke: colour(name),
  width: 2,
  // A count stays until the next sample, which may come much later.
  ...(uPlot.paths.stepped && { paths: uPlot.paths.stepped({ align: 1 }) }),
  points: { show: false },
});

/** A scale without values gets no range, which hides its axis. */
const countScale: uPlot.Scale = {
  range: (_plot, _min, max) => (Number.isFinite(max) ? [0, Math.max(4, max * 1.08)] : [null, null]),
};
const countAxis: uPlot.Axis = {
  ...axis,
  size: 56,
  incrs: tickCounts,
  values: (_plot, ticks) => ticks.map(formatCount),
};

const plotOptions: Omit<uPlot.Options, "width"> = {
  height: heightPx,
  padding: [22, 12, 0, 0],
  legend: { show: false },
  cursor: { y: false, drag: { x: false, y: false } },
  // A busy server accepts far more new connections than it has old ones, so each curve has its own scale.
  scales: { x: { time: false }, y: countScale, fresh: countScale },
  series: [
    {},
    { ...series("--old-line"), fill: colour("--old-line", "22") },
    { ...series("--fresh-line"), scale: "fresh" },
  ],
  axes: [
    {
      ...axis,
      size: 30,
      space: 70,
      grid: { show: false },
      incrs: tickSeconds,
      values: (_plot, ticks) => ticks.map((at) => (at < 60 ? `${at} s` : formatDuration(at * 1_000))),
    },
    { ...countAxis, stroke: colour("--old-line") },
    { ...countAxis, stroke: colour("--fresh-line"), scale: "fresh", side: 1, grid: { show: false } },
  ],
};

/** Draws a line at the beginning of each phase, and its name if there is room before the next one. */
function drawMarks(plot: uPlot, marks: readonly Mark[]): void {
  const { ctx, bbox } = plot;
  const places = marks
    .map(([seconds, phase]) => [plot.valToPos(seconds, "x", true), phase] as const)
    .sort(([a], [b]) => a - b);
  const gap = 5 * devicePixelRatio;
  ctx.save();
  Object.assign(ctx, {
    fillStyle: colour("--dim")(),
    strokeStyle: colour("--dim", "88")(),
    lineWidth: devicePixelRatio,
  });
  Object.assign(ctx, { textAlign: "left", textBaseline: "bottom" });
  ctx.setLineDash([gap / 2, gap / 2]);
  for (const [index, [x, phase]] of places.entries()) {
    ctx.beginPath();
    ctx.moveTo(x, bbox.top - 3 * gap);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const room = (places[index + 1]?.[0] ?? bbox.left + bbox.width) - x;
    if (ctx.measureText(phase).width + 2 * gap < room) ctx.fillText(phase, x + gap, bbox.top - gap / 2);
  }
  ctx.restore();
}
