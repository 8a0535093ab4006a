/** Runs the cells of the table. A real client judges each: it is served, or baton says that it is not. */
import { afterAll, describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { ClusterSite } from "./cluster-site.ts";
import { PairSite } from "./pair-site.ts";
import { type Outcome, type Site, type SiteKind, web, withinMs } from "./site.ts";
import { type Row, rows } from "./table.ts";
import { type Way, type WayName, ways } from "./ways.ts";

const patiently = { timeout: withinMs, interval: 200 };
const cellTimeoutMs = 360_000;

/** The cells of one kind of site share it. The cell after a failed one gets a new site. */
export function describeUnfitTargets(extent: "ci" | "soak", isWanted: (kind: SiteKind) => boolean = () => true): void {
  const wanted = (Object.entries(ways) as [WayName, Way][]).filter(([, way]) => isWanted(way.site));
  const cells = wanted.flatMap(([name, way]) =>
    rows
      .filter((row) => !way.needsServer || row.bindsLate)
      .filter((row) => (row.appliesTo?.(way, name) ?? true) && row.inCi.includes(name) === (extent === "ci"))
      .map((row) => ({ row, way, name })),
  );
  for (const [kind, ofSite] of Map.groupBy(cells, ({ way }) => way.site))
    describe(`unfit targets, ${kind} (R27, R28, R29, R31, X12)`, { timeout: cellTimeoutMs }, () => {
      let site: Site | undefined;
      afterAll(() => site?.[Symbol.asyncDispose]());
      for (const { row, way, name } of ofSite)
        it(`${name}: ${row.name}`, async () => {
          site ??= await startSite(kind, `unfit${extent}`);
          await runCell(site, row, way).catch(async (error: unknown) => {
            await using failed = site;
            site = undefined;
            console.log(failed?.logs());
            throw error;
          });
        });
    });
}

function startSite(kind: SiteKind, theme: string): Promise<Site> {
  return kind === "pair" ? PairSite.start() : ClusterSite.start(kind, theme);
}

async function runCell(site: Site, row: Row, way: Way): Promise<void> {
  const { service = web } = row;
  {
    await using undo = new AsyncDisposableStack();
    await Promise.all([site.source, ...site.others].map((host) => site.serve(host, service)));
    await row.prepare(site, undo);
    await site.untilKnown();
    await expect.poll(() => site.ask(service), patiently).toBe(site.source);
    await judgeCell(site, row, way, await moveWithFlip(site, row, way));
  }
  await site.reset();
  await site.stopServers();
}

async function moveWithFlip(site: Site, row: Row, way: Way): Promise<Outcome> {
  let hasEnded = false;
  const moving = way.move(site, row.service ?? web).finally(() => {
    hasEnded = true;
  });
  const atFlip = async (): Promise<void> => {
    const hasFlipped = async () => (await site.holder()) === site.target;
    await until("the flip or the move's end", cellTimeoutMs, async () => hasEnded || (await hasFlipped()));
    if (await hasFlipped()) await row.atFlip?.(site);
  };
  return (await Promise.all([moving, row.atFlip && atFlip()]))[0];
}

async function judgeCell(site: Site, row: Row, way: Way, outcome: Outcome): Promise<void> {
  const ask = () => site.ask(row.service ?? web);
  const context = { ...patiently, message: outcome.text };
  if (row.isFit) {
    expect(outcome).toMatchObject({ code: 0 });
    // A script's server is missing when the move begins, and a warning about that is right.
    if (row.atFlip === undefined && !row.isWarned) expect(outcome.text).not.toMatch(/nothing listens|does not listen/);
    return await expect.poll(ask, context).toBe(site.target);
  }
  const isProtected = way.protects && !(row.isHidden && way.chooses);
  if (isProtected || outcome.code !== 0 || (await site.holder()) !== site.target) {
    // A move that leaves the address where it was must not count as a success.
    const hosts = outcome.code === 0 ? [site.target, ...site.others] : [site.source, site.target, ...site.others];
    return await expect.poll(ask, context).toBeOneOf(hosts);
  }
  if ((await ask()) !== undefined) return;
  if (!row.isLate) expect(outcome.text).toMatch(row.says ?? /warning/i);
  const isServedOrSaid = async (): Promise<string> => (await ask()) ?? (await site.status()).text;
  await expect
    .poll(isServedOrSaid, context)
    .toMatch(/^vm-\w$|clients of \S+\s+(are\s+refused|get\s+no\s+answer).*is failing/s);
}
