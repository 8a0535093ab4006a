/** Shows the drain of a cluster's instance. */

import { HostDrain } from "../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { previewMoves } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import { DrainNews } from "../../../src/core/maintenance/drain-news.ts";
import { limitSentences, takeoverSentences } from "../../../src/core/maintenance/drain-story.ts";
import { leavingShardsNotice } from "../../../src/core/maintenance/dry-run.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import type { Alongside } from "../floating/alongside.ts";
import { outliveTerminal } from "../process-end.ts";
import { warnOfAwaitedLogin } from "../remap-login.ts";
import { moveSentences } from "../render/evacuation.ts";
import { dryRunJson, expectNoRefusal, showFindings } from "./dry-run.ts";
import { contextOf, explainOlderLeader, type Instance, requestOf, tellingOf } from "./instance.ts";
import { expectNoneOverlooked } from "./own-agent.ts";

/** The previews of more moves would delay the drain by seconds. */
const previewedMax = 50;

/** Shows the plan, and returns the steps that carry it out. Changes nothing. */
export async function planDrain(instance: Instance): Promise<Alongside> {
  const { shell, options, coordinators, name, isHere, isInPair } = instance;
  const news = new DrainNews(name, options);
  const { story, remaps } = tellingOf(instance);
  const drain = new HostDrain(contextOf(instance, { story, remaps, news }), requestOf(instance));
  const expectNoneHere = async (moment: "before" | "after"): Promise<void> => {
    if (isHere) await expectNoneOverlooked(coordinators, { host: name, directory: options.directory }, moment);
  };
  await expectNoneHere("before");
  const { plan, facts, verdict } = await drain.plan().catch(explainOlderLeader(name, "drain"));
  // The leader refuses a drain by itself, so only a dry run needs the previews. Others take the numbers of connections from them.
  const moves = options.dryRun || plan.moves.length <= previewedMax ? plan.moves : [];
  const findings = await previewMoves(coordinators, { ...plan, moves }, { signal: shell.signal });
  const { leaving = 0, staying = 0 } = facts.shards ?? {};
  // The end of this command says how the drain of an earlier one has gone.
  const later = mayBeSwitchedOff({ host: name, clients: facts.clients, drainStatus: facts.drainStatus }).notices;
  const meanwhile = verdict.notices.filter((notice) => options.dryRun || !later.includes(notice));
  if (options.json && options.dryRun)
    shell.terminal.json({ ...dryRunJson(plan, findings), shards: leaving + staying, meanwhile });
  else {
    const limits = isInPair ? [] : limitSentences(options);
    story.say([...moveSentences(plan, findings.connections), ...leavingShardsNotice(facts), ...limits, ...meanwhile]);
    // The remaps of a real drain print their warnings themselves.
    if (options.dryRun) showFindings(story, findings);
  }
  expectNoRefusal(findings);
  if (await warnOfAwaitedLogin(shell, coordinators, () => plan, `baton drain ${name}`)) outliveTerminal();
  const state = `${name} stays drained in the cluster, and serves its open connections.
To wait again: baton drain ${name}. To undo it: baton resume ${name}`;
  return {
    async move() {
      await drain.move();
      story.say(takeoverSentences(remaps.placements));
    },
    check: () => drain.steps.expectNoHarm({ signal: shell.signal }),
    async untilFree() {
      const { notices, clients = [] } = await drain.untilFree();
      await expectNoneHere("after");
      story.say([...news.untold(notices).filter((notice) => !meanwhile.includes(notice)), ...remaps.report()]);
      return clients;
    },
    stateText: () => (drain.isDrained ? state : undefined),
  };
}
