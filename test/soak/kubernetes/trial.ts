/** Runs each event on one cluster: first without the chart, then with it. */

import { beforeAll, describe, expect, it } from "vitest";
import type { ProxyMode } from "../../kubernetes/cluster.ts";
import { useSite } from "../../kubernetes/fixture.ts";
import type { Service } from "../../kubernetes/services.ts";
import type { Site } from "../../kubernetes/site.ts";
import { failures, isBroken, isUdp } from "../../kubernetes/traffic.ts";
import { testAnnouncers } from "./announcers.ts";
import * as events from "./events.ts";
import { brokenNeedlessly, figures, worseThan } from "./judgement.ts";
import { testOperations } from "./operations.ts";
import { testUpgrade } from "./upgrade.ts";

interface Row {
  readonly run: (site: Site) => Promise<events.Outcome>;
  /** The Services at whose addresses the control must break flows that baton can keep. */
  readonly harms?: (service: Service) => boolean;
  /** The row that is the same event without the chart. */
  readonly control?: string;
}

const udpTimeout = "net.netfilter.nf_conntrack_udp_timeout";
const reversed = "ready pods in reverse order";

/** The last row kills the API server. Some parts of Kubernetes then take a minute to connect again. */
const rows: Readonly<Record<string, Row>> = {
  "speakers restart": { run: events.speakersRestart, harms: () => true },
  "pods are the clients": { run: (site) => events.insideClients(site, "pods") },
  "nodes are the clients": { run: (site) => events.insideClients(site, "nodes") },
  "a pod terminates": { run: (site) => events.podLeaves(site, "unready"), harms: () => true },
  "a pod is gone": { run: (site) => events.podLeaves(site, "gone") },
  "kube-proxy learns late of a new pod": { run: events.proxyLags },
  "a rollout by the recipe": { run: events.rollout, harms: ({ policy }) => policy === "Local" },
  "a rollout of ready pods": { run: (site) => events.rolloutOfReadyPods(site, ["n1", "n2", "n3"]) },
  [reversed]: { run: (site) => events.rolloutOfReadyPods(site, ["n3", "n2", "n1"]) },
  "a drain with the policy Cluster": {
    run: (site) => events.drainAndReboot(site, "Cluster"),
    harms: ({ announcer }) => announcer === "layer2",
  },
  "a node dies": { run: (site) => events.nodeDies(site, 0) },
  "a node dies, and the speakers need 5 s": { run: (site) => events.nodeDies(site, 5_000) },
  "a node dies after the agents": {
    run: (site) => events.nodeDies(site, 0, events.killAgents),
    control: "a node dies",
  },
  "an upgrade after a move": {
    run: (site) => events.move(site, { after: events.upgradeChart }),
    control: "a move without the API server",
  },
  "a move without agents": {
    run: (site) => events.move(site, { before: events.killAgents }),
    control: "a move without the API server",
  },
  "a move without the API server": {
    run: (site) => events.move(site, { before: ({ cluster }) => cluster.killApiServer() }),
    harms: () => true,
  },
};

export function testTrial(mode: ProxyMode): void {
  const site = useSite(mode);
  const controls = new Map<string, events.Outcome>();
  let kernels: string[];

  async function measure(name: string, run: Row["run"]): Promise<events.Outcome> {
    const outcome = await run(site());
    console.log(
      [`${mode}, ${name}, ${site().hasChart ? "with" : "without"} the chart:`, ...figures(outcome)].join("\n  "),
    );
    return outcome;
  }

  function controlOf(name: string): events.Outcome {
    return controls.get(name) ?? expect.unreachable(`"${name}" has not run without the chart`);
  }

  describe("without the chart", () => {
    it.each(Object.entries(rows).filter(([, row]) => row.control === undefined))("%s", async (name, { run, harms }) => {
      const outcome = await measure(name, run);
      controls.set(name, outcome);
      const answered = outcome.flows.filter(({ pod }) => pod !== "");
      const harmed = brokenNeedlessly(outcome).map(({ address }) => address);
      for (const service of new Set(outcome.flows.map((flow) => flow.service))) {
        expect(answered.map(({ address }) => address)).toEqual(expect.arrayContaining([...service.addresses]));
        if (harms?.(service)) expect(harmed).toEqual(expect.arrayContaining([...service.addresses]));
      }
    });

    it("a rollout of ready pods hits kube-vip's leader once or twice, depending on its order", () => {
      const hits = ({ flows }: events.Outcome) => {
        const broken = flows.filter((flow) => flow.service.announcer === "kube-vip" && !isUdp(flow) && isBroken(flow));
        return new Set(broken.flatMap(({ pod }) => pod || [])).size;
      };
      expect([hits(controlOf(reversed)), hits(controlOf("a rollout of ready pods"))]).toEqual([1, 2]);
    });
  });

  describe("the chart of the last release", () => testUpgrade(site));

  describe("with the chart", () => {
    beforeAll(async () => {
      await site().settle();
      kernels = await site().kernels();
      await site().install();
    });

    const compared = Object.entries(rows).filter(([name]) => name !== reversed);
    it.each(compared)("%s: only doomed flows break, and no more than in the control", async (name, row) => {
      const outcome = await measure(name, row.run);
      expect(failures(brokenNeedlessly(outcome))).toEqual([]);
      expect(worseThan(outcome, controlOf(row.control ?? name))).toEqual([]);
    });

    it.each(["Cluster", "Local"] as const)("a guarded drain with the policy %s breaks nothing", async (policy) => {
      await site().addGuards();
      // A guard waits until the kernel forgets a UDP flow, which would take two minutes.
      const setUdpTimeouts = (unanswered: number, answered: number) =>
        `ip netns exec n1 sysctl ${udpTimeout}=${unanswered} ${udpTimeout}_stream=${answered}`;
      await site().cluster.sh(setUdpTimeouts(5, 5));
      await using _timeouts = site().cluster.later(setUdpTimeouts(30, 120));
      const { flows } = await measure("a guarded drain", (own) => events.drainAndReboot(own, policy));
      expect(failures(flows)).toEqual([]);
    });

    describe("the announcers", () => testAnnouncers(site));

    testOperations(site, () => kernels);
  });
}
