/** Shows the drain of a cluster's instance. */

import { HostDrain } from "../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { counted } from "../../../src/core/api/units.ts";
import { DrainNews, hookNotice } from "../../../src/core/maintenance/drain-news.ts";
import { previewMoves } from "../evacuation/preview.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Alongside } from "../floating/alongside.ts";
import { outliveTerminal } from "../process-end.ts";
import { warnOfAwaitedLogin } from "../remap-login.ts";
import { moveSentences, planJson } from "../render/evacuation.ts";
import { contextOf, explainOlderLeader, type Instance, requestOf, say } from "./instance.ts";

/** Shows the plan, and returns the steps that carry it out. Changes nothing. */
export async function planDrain(instance: Instance): Promise<Alongside> {
  const { shell, options, coordinators, name } = instance;
  const news = new DrainNews(name);
  const drain = new HostDrain(contextOf(instance, news), requestOf(instance));
  const { plan, facts, verdict } = await drain.plan().catch(explainOlderLeader(name, "drain"));
  const findings = await previewMoves(coordinators, plan.moves, plan.policy);
  const { leaving = 0, staying = 0 } = facts.shards ?? {};
  // The wait reports the hook of an earlier command.
  const meanwhile = verdict.notices.filter((notice) => !hookNotice(facts).includes(notice));
  if (options.json && options.dryRun)
    shell.terminal.json({ dryRun: true, ...planJson(plan, findings), shards: leaving + staying, meanwhile });
  else {
    const ofShards = leaving > 0 ? [`${name} hands over ${counted(leaving, "shard")}.`] : [];
    say(instance, [...moveSentences(plan, findings.connections), ...ofShards, ...meanwhile]);
    // The remaps of a real drain print their warnings themselves.
    if (options.dryRun) for (const warning of findings.warnings) shell.terminal.note(`warning: ${warning}`);
  }
  const [refusal] = findings.refusals;
  if (refusal !== undefined) throw new CommandFailed(exitCodes.refused, refusal.message);
  if (await warnOfAwaitedLogin(shell, coordinators, () => plan, `baton drain ${name}`)) outliveTerminal();
  const state = `${name} stays drained in the cluster, and serves its open connections.
To wait again: baton drain ${name}. To undo it: baton resume ${name}`;
  return {
    move: async () => void (await drain.move()),
    check: () => drain.steps.expectNoHarm({ signal: shell.signal }),
    async untilFree() {
      const { notices } = await drain.untilFree();
      say(
        instance,
        news.untold(notices).filter((notice) => !meanwhile.includes(notice)),
      );
    },
    stateText: () => (drain.isDrained ? state : undefined),
  };
}
