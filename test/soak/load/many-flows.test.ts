/** 100,000 open flows at the target. `npm run bench -- arm` measures the time. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Actor, agentFlags } from "../../system/kernel/actor.ts";
import type { FullAgentCalls } from "../../system/kernel/full-agent.script.ts";
import type { FullTrackerCalls } from "../../system/kernel/full-tracker.script.ts";
import { Namespace } from "../../system/kernel/namespace.ts";

const flows = 100_000;

test("100,000 flows are previewed and in the target's sets", async () => {
  using host = new Namespace("many");
  using other = new Namespace("many-gw");
  host.connect("eth0", "10.77.0.12/24", other, "eth0", "10.77.0.1/24");
  const directory = mkdtempSync(join(tmpdir(), "baton-t-many-"));
  using _ = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
  await using tracker = await Actor.start<FullTrackerCalls>(host, "full-tracker.script.ts");
  await using agent = await Actor.start<FullAgentCalls>(host, "full-agent.script.ts", agentFlags);
  await agent.call("open", join(directory, "sysctls.json"));
  const endpoint = await tracker.call("open", directory, flows);

  expect(await agent.call("arm", endpoint)).toMatchObject({ entries: flows });
  const [set] = host.exec("nft", "--terse", "list", "sets").match(/\bfollow_p\d+/) ?? [];
  const inKernel = host.exec("sh", "-c", `nft list set inet baton ${set} | tr , '\\n' | grep -c ' [.] 443'`);
  expect(Number(inKernel)).toBe(flows);

  expect(await agent.call("preview", endpoint)).toMatchObject({ flows });
});
