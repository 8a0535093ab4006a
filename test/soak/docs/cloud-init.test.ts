/** The user data of docs/setup/autoscaling.md under Debian 13's cloud-init, which reads it from a local folder. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished, test } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { retry, run, write } from "../../walkthrough/step.ts";
import { RecipeHost } from "./recipe-hosts.ts";

const seed = "/var/lib/cloud/seed/nocloud";

/** The package of a kernel creates that file. */
const newKernel = `package_upgrade: true
package_reboot_if_required: true
bootcmd:
  - cloud-init-per instance kernel touch /run/reboot-required
`;

const finished = [
  retry("cat /run/cloud-init/result.json"),
  run("tail /var/log/cloud-init-output.log; cat /run/cloud-init/result.json", /"errors": \[\]/),
  run("systemctl is-active baton-shutdown"),
];

test("an instance joins after cloud-init's reboot, stays through a reboot, and joins again after a long stop", {
  timeout: 1_800_000,
}, async () => {
  const lan = new Lan(4, ["control", "one"]);
  onTestFinished(() => lan[Symbol.asyncDispose]());
  const [control, one] = [await RecipeHost.boot(lan, "control"), await RecipeHost.boot(lan, "one")];
  await control.perform(
    run("baton init --agent"),
    retry("baton instances", /control +connected/),
    run("baton nodes add-token web- --limit 1 --forget-after 45s >printed"),
  );
  const printed = readFileSync(join(lan.directory("share"), "printed"), "utf8");
  const [, endpoint = "", token = ""] = /^baton join (\S+) (\S+)/m.exec(printed) ?? [];
  const userData = blockWith("docs/setup/autoscaling.md", "#cloud-config")
    .replace("baton1.reusable.web-.…", token)
    .replace("10.77.0.41:7400", endpoint);
  await one.perform(
    run(`rm /etc/cloud/cloud-init.disabled && mkdir -p ${seed}`),
    write(`${seed}/meta-data`, "instance-id: i-one\n"),
    write(`${seed}/user-data`, userData + newKernel),
  );
  await one.shutDown("systemctl poweroff");
  const joined = retry("baton instances", /web-one-\w+ +connected/);

  await one.powerOn();
  await one.untilOff();
  await one.bootAgain();
  await one.perform(...finished, run("grep 'Rebooting after upgrade' /var/log/cloud-init.log"));
  await control.perform(joined);

  const identity = "sha256sum /var/lib/baton/identity/agent.json";
  await one.perform(run(`${identity} >identity`));
  await one.shutDown("systemctl reboot");
  await one.bootAgain();
  await one.perform(...finished, run(`${identity} | cmp - identity`));
  await control.perform(joined);

  await one.shutDown("systemctl poweroff");
  await control.perform(retry("baton instances", /^(?!.*web-one).*control/s));
  await one.bootAgain();
  await one.perform(...finished);
  await control.perform(joined, retry("baton status", /is healthy/));
});
