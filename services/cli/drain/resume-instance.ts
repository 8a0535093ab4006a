/** Shows the resume of a cluster's instance. */
import { HostResume } from "../../../src/cluster/rpc/client/maintenance/host-resume.ts";
import { moveSentences, planJson } from "../render/evacuation.ts";
import { contextOf, explainOlderLeader, type Instance, requestOf, say } from "./instance.ts";

/** Waits until the instance works, shows the plan, and returns the function that carries it out. */
export async function planResume(instance: Instance): Promise<() => Promise<void>> {
  const { shell, options, name } = instance;
  const { terminal } = shell;
  const resume = new HostResume(contextOf(instance), requestOf(instance));
  const { plan, facts } = await resume.plan().catch(explainOlderLeader(name, "resume"));
  const resumed = plan.moves.length > 0 || facts.isDrained === true;
  if (options.json && options.dryRun)
    terminal.json({ dryRun: true, ...planJson(plan, { warnings: [], refusals: [] }) });
  else if (resumed || options.dryRun) say(instance, moveSentences(plan));
  return async () => {
    say(instance, (await resume.untilInService()).notices);
    if (options.json) terminal.json({ resumed });
    else terminal.lines([[resumed ? `${name} is in service again.` : `${name} is not drained.`]]);
  };
}
