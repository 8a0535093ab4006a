/** Runs the cells of the table of drains. After each success it switches a host off, and a real client must still be served. */
import { join } from "node:path";
import { afterAll, describe, expect, it, vi } from "vitest";
import { baton } from "../floating/site.ts";
import { ClusterSite } from "./cluster-site.ts";
import { ControlSite } from "./control-site.ts";
import { PairSite } from "./pair-site.ts";
import { Scene } from "./scene.ts";
import { http } from "./services.ts";
import { type Outcome, type Site, type Step, steps, withinMs } from "./site.ts";
import { type Broken, type DrainWay, drainWays, type Healthy } from "./situation.ts";
import { brokenHosts, healthyHosts } from "./situations.ts";

/** It includes the start of a site. Three control hosts take minutes on a busy machine. */
const cellTimeoutMs = 900_000;
const patiently = { timeout: withinMs, interval: 200 };
const library = [process.execPath, join(import.meta.dirname, "library.script.ts")];
const forgetConnections = `${process.execPath} ${join(import.meta.dirname, "../forget-connections.ts")}`;

const sites = {
  pair: () => PairSite.start(),
  lan: (theme: string) => ClusterSite.start("lan", theme),
  control: (theme: string) => ControlSite.start(theme),
} as const satisfies Record<string, (theme: string) => Promise<Site>>;
export type DrainSiteKind = keyof typeof sites;

interface Cell {
  readonly name: string;
  readonly row: Healthy | Broken;
  readonly way: DrainWay;
  readonly isInCi: boolean;
  run(operator: Operator): Promise<void>;
}

function cellsOf(way: DrainWay): Cell[] {
  const healthy = healthyHosts.map(
    (row): Cell => ({
      ...{ row, way, name: `${way}, drains and resumes: ${row.name}`, isInCi: row.inCi === way },
      run: (operator) => expectHealthy(operator, row),
    }),
  );
  const broken = brokenHosts.flatMap((row) =>
    steps
      .filter((step) => step in row.refusals)
      .map(
        (step): Cell => ({
          ...{ row, way, name: `${way}, no ${step}: ${row.name}` },
          isInCi: row.inCi?.[0] === way && row.inCi[1] === step,
          run: (operator) => (step === "drain" ? expectNoDrain : expectNoResume)(operator, row),
        }),
      ),
  );
  return [...broken, ...healthy].filter(({ row }) => (row.needs === "pair") === (way === "pair") || !row.needs);
}

const siteKindOf = ({ row, way }: Cell): DrainSiteKind => row.needs ?? (way === "pair" ? "pair" : "lan");

/**
 * The cells of one kind of site share it. The cell after a failed one gets a new site. The sites run at the same time, so their code
 * can't use `expect.poll`.
 */
export function describeDrains(extent: "ci" | "soak", isWanted: (kind: DrainSiteKind) => boolean = () => true): void {
  const cells = drainWays.flatMap(cellsOf).filter((cell) => cell.isInCi === (extent === "ci"));
  for (const [kind, ofSite] of Map.groupBy(cells, siteKindOf)) {
    if (!isWanted(kind)) continue;
    describe(`drains, ${kind} (V12, V13, V14, V20, V30)`, { concurrent: true, timeout: cellTimeoutMs }, () => {
      let site: Site | undefined;
      afterAll(() => site?.[Symbol.asyncDispose]());
      for (const cell of ofSite)
        it(cell.name, { concurrent: false }, async () => {
          site ??= await sites[kind](`drains${extent}`);
          await runCell(site, cell).catch(async (error: unknown) => {
            await using failed = site;
            site = undefined;
            console.log(failed?.logs());
            throw error;
          });
        });
    });
  }
}

async function runCell(site: Site, { row, way, run }: Cell): Promise<void> {
  {
    await using scene = new Scene(site, row.service ?? http);
    await site.nameStandbys();
    await (row.serve?.(scene) ?? Promise.all(scene.hosts.map((host) => scene.startServer(host))));
    await row.prepare?.(scene);
    await run(new Operator(scene, way));
  }
  await site.reset("cut");
  await site.stopServers();
  // The next cell's drain would wait for these flows.
  if (row.service?.protocol === "udp")
    for (const host of [site.source, site.target]) await site.sh(host, `${forgetConnections} ${site.address} udp`);
}

async function expectHealthy(operator: Operator, row: Healthy): Promise<void> {
  const { scene } = operator;
  const visits = row.isIdle ? [] : await scene.visit(scene.site.client);
  await scene.site.untilKnown();
  expect(await operator.drainAndSwitchOff()).toMatch(row.says ?? "");
  await scene.site.switchOn(scene.site.source);
  await operator.resumeAndSwitchOff(() => expect(failuresIn(visits)).toEqual([]));
}

async function expectNoDrain(operator: Operator, row: Broken): Promise<void> {
  const { scene } = operator;
  const visits = await scene.visit(scene.site.client);
  await using _fault = await row.harm(scene, scene.site.target);
  await scene.site.untilKnown();
  await operator.expectRefusal("drain", row, visits);
}

async function expectNoResume(operator: Operator, row: Broken): Promise<void> {
  const { scene } = operator;
  const { site } = scene;
  const visits = await scene.visit(site.client);
  await site.untilKnown();
  await operator.drainAndSwitchOff();
  await site.switchOn(site.source);
  // Otherwise the refusal might name the host's absence.
  await site.untilBack(site.source);
  {
    await using _fault = await row.harm(scene, site.source);
    await operator.expectRefusal("resume", row, visits);
  }
  await operator.resumeAndSwitchOff();
}

const failuresIn = (visits: readonly string[]): string[] => visits.filter((line) => line.startsWith("failed"));

/** Drains and resumes the source in one way, and believes the result. */
class Operator {
  readonly scene: Scene;
  readonly #way: DrainWay;

  constructor(scene: Scene, way: DrainWay) {
    this.scene = scene;
    this.#way = way;
  }

  /** Returns what the drain has said. */
  async drainAndSwitchOff(): Promise<string> {
    const { site } = this.scene;
    const { code, text } = await this.#run("drain");
    expect(code, text).toBe(0);
    await site.switchOff(site.source);
    expect(await this.#ask(), text).toBe(site.target);
    return text;
  }

  async resumeAndSwitchOff(beforeOff?: () => void): Promise<void> {
    const { site } = this.scene;
    const { code, text } = await this.#run("resume");
    expect(code, text).toBe(0);
    beforeOff?.();
    await site.switchOff(site.target);
    // If the address has not come back yet, the source must take it over.
    await vi.waitFor(async () => expect(await this.#ask(), text).toBe(site.source), patiently);
    await site.switchOn(site.target);
  }

  async expectRefusal(step: Step, { refusals, isHidden }: Broken, visits: readonly string[]): Promise<void> {
    const { site } = this.scene;
    // A resume would wait five minutes for its host.
    const { code, text } = await this.#run(step, ...(step === "resume" && !isHidden ? ["--deadline", "2s"] : []));
    const isLibrary = this.#way === "library";
    expect(code, text).toBe(isHidden || isLibrary ? 1 : 3);
    expect(text).toMatch(refusals[step]?.says ?? /$^/);
    if (isLibrary) expect(text).toContain(`cause: ${refusals[step]?.cause}\n`);
    expect(text).not.toContain("You can switch it off");
    expect(await this.#ask(), text).toBe(step === "drain" ? site.source : site.target);
    if (!isHidden) expect(failuresIn(visits), text).toEqual([]);
    const override = /(--ignore) ([\w/,-]+)/.exec(text)?.slice(1) ?? [];
    expect(override, text).toHaveLength(2);
    const overridden = await this.#run(step, "--dry-run", ...override);
    expect(overridden.code, overridden.text).toBe(0);
  }

  #ask(): Promise<string | undefined> {
    return this.scene.site.ask(this.scene.service);
  }

  #run(step: Step, ...options: readonly string[]): Promise<Outcome> {
    const { site, service } = this.scene;
    // A UDP flow would hold the drain for two minutes.
    const cut = step === "drain" && service.protocol === "udp" ? ["--deadline", "3s", "--on-deadline", "cut"] : [];
    return site.operate(this.#way === "library" ? library : [baton], step, [...cut, ...options]);
  }
}
