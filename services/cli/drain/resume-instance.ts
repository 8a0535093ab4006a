/** Shows the resume of a cluster's instance. */
import { HostResume } from "../../../src/cluster/rpc/client/maintenance/host-resume.ts";
import { previewMoves } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import { placeSentences } from "../../../src/core/maintenance/drain-story.ts";
import { firstExceptions } from "../../../src/core/maintenance/many-addresses.ts";
import { clientsJson } from "../render/clients.ts";
import { moveSentences } from "../render/evacuation.ts";
import { dryRunJson, expectNoRefusal, showFindings } from "./dry-run.ts";
import { contextOf, explainOlderLeader, type Instance, requestOf, tellingOf } from "./instance.ts";

/** Waits until the instance works, shows the plan, and returns the function that carries it out. */
export async function planResume(instance: Instance): Promise<() => Promise<void>> {
  const { shell, options, name } = instance;
  const { terminal } = shell;
  const { story, remaps } = tellingOf(instance);
  const resume = new HostResume(contextOf(instance, { story, remaps }), requestOf(instance));
  const { plan, facts, verdict } = await resume.plan().catch(explainOlderLeader(name, "resume"));
  const resumed = plan.moves.length > 0 || facts.isDrained === true;
  if (options.dryRun) {
    const findings = await previewMoves(instance.coordinators, plan, { signal: shell.signal });
    if (options.json) terminal.json({ ...dryRunJson(plan, findings), meanwhile: verdict.notices });
    else {
      story.say([...moveSentences(plan), ...verdict.notices]);
      showFindings(story, findings);
    }
    expectNoRefusal(findings);
  } else if (resumed) story.say(moveSentences(plan));
  return async () => {
    const { notices, clients } = await resume.untilInService();
    story.say([...placeSentences(remaps.placements), ...notices]);
    if (options.json) terminal.json({ resumed, ...clientsJson(clients) });
    else
      story.say(resumed ? [`${name} is in service again.`] : [`${name} is not drained.`, ...(await hints(instance))]);
  };
}

/** The operator may have meant another host. */
async function hints({ shell: { signal }, coordinators }: Instance): Promise<string[]> {
  const drained = (await coordinators.listInstances({ signal })).filter((one) => one.drained);
  const lines = drained.map(
    ({ name }) => `${name} is drained. To resume it, run there or on a control host: baton resume ${name}`,
  );
  return firstExceptions(lines, "baton instances");
}
