/** The recipes for nginx with HTTP/3 and for unattended upgrades, in a pair of Debian 13 hosts. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { vrrpInstance } from "../../support/keepalived.ts";
import { Lan } from "../../system/floating/lan.ts";
import { Clients } from "../../system/keep-alive/program.ts";
import { page } from "../../system/keep-alive/servers.ts";
import { keepAlive } from "../../walkthrough/floating.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { exits, retry, run, type Step, start, write } from "../../walkthrough/step.ts";
import { RecipeHost } from "./recipe-hosts.ts";

const timeout = 1_800_000;
const answersInRow = 40;
const upgradesPage = "docs/operations/unattended-upgrades.md";
const healthy = retry("baton floating", / ok$/m);

const site = (name: string): string => `server { listen 80; keepalive_requests 1000000; return 200 ${name}; }
server { listen 443 quic reuseport; root /share; limit_rate 200k; ssl_certificate /share/cert.pem; ssl_certificate_key /share/key.pem; }
`;

const addHook = (part: string): Step[] => [
  write(">/etc/baton/agent.yaml", blockWith(page, part)),
  keepAlive.restart,
  healthy,
];

async function startPair(): Promise<{ lan: Lan; lb1: RecipeHost; lb2: RecipeHost; busy: Clients }> {
  const lan = new Lan(4);
  onTestFinished(() => lan[Symbol.asyncDispose]());
  const [lb1, lb2] = await Promise.all([RecipeHost.boot(lan, "lb1"), RecipeHost.boot(lan, "lb2")]);
  const key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem";
  await lb1.perform(run(`openssl req -x509 ${key} -subj /CN=lb -out cert.pem`));
  for (const [host, name, peer, priority] of [
    [lb1, "lb1", "lb2", 150],
    [lb2, "lb2", "lb1", 100],
  ] as const)
    await host.perform(
      write("/etc/nginx/sites-enabled/default", site(name)),
      write("/etc/keepalived/keepalived.conf", `${vrrpInstance({ priority, addresses: [`${lan.address}/24`] })}\n`),
      run("systemctl restart nginx keepalived"),
      run(`baton floating init --yes --peer ${lan.own(peer)}`, /^udp\/443 +nginx +yes/m),
    );
  for (const host of [lb1, lb2]) await host.perform(healthy);
  await lan.untilHeldBy("lb1");
  const busy = new Clients(lan.inside("far"), lan.address, "browsers");
  onTestFinished(() => busy[Symbol.asyncDispose]());
  await busy.untilServedBy("lb1", answersInRow);
  return { lan, lb1, lb2, busy };
}

test("a drain advises no reload during a download by HTTP/3, and the hook waits for its end (V32, V33)", {
  timeout,
}, async () => {
  const { lan, lb1, busy } = await startPair();
  const client = await RecipeHost.boot(lan, "near");
  await lb1.perform(run("truncate -s 10000K file && echo 'udpIdleMs: 10000' >>/etc/baton/agent.yaml"));
  await lb1.perform(...addHook("reload, nginx"));
  await client.perform(
    start(`curl -sSk -m 120 --http3-only -o /run/file https://${lan.address}/file`),
    retry("test -s /run/file"),
  );
  const advice = /^(?!.*systemctl reload).*nginx holds 1 UDP flow.*Don't reload nginx.*afterUdpFlows/s;
  await lb1.perform(
    exits(1, run("baton drain --deadline 25s", advice)),
    run("baton drain --deadline 2m", /^The drainHook of this host has run\.$.*^This host is free\.$/ms),
  );
  await client.perform(run("wait $! && cmp file /run/file"));
  await busy.untilServedBy("lb2", answersInRow);
  expect(busy.failures).toEqual([]);
});

test("an unattended upgrade restarts neither keepalived nor nginx, and its reboot drains the holder", {
  timeout,
}, async () => {
  const { lan, lb1, lb2, busy } = await startPair();
  copyFileSync(join(import.meta.dirname, "updates.sh"), join(lan.directory("share"), "updates.sh"));
  const mainProcess = (unit: string): string => `systemctl show -p MainPID ${unit}`;
  const units = ["keepalived", "nginx"];
  const upgrade = (...packages: readonly string[]): Step[] => [
    // Ubuntu's needrestart does this by default.
    write("/etc/needrestart/conf.d/automatic.conf", "$nrconf{restart} = 'a';\n"),
    ...units.map((unit) => run(`${mainProcess(unit)} >/run/${unit}.before`)),
    run(`sh updates.sh ${packages.join(" ")} && rm -f /var/lib/apt/periodic/*`),
    // needrestart also restarts systemd, which would end a waiting systemctl.
    run("systemctl start --no-block apt-daily-upgrade"),
    retry("systemctl list-jobs", /^No jobs running/),
    run("cat /var/log/unattended-upgrades/*.log", /All upgrades installed/),
    ...packages.map((name) => run(`dpkg-query --show ${name}`, /\+b9$/)),
  ];
  const isSame = (unit: string): Step => run(`${mainProcess(unit)} | cmp - /run/${unit}.before`);

  // The control: without the recipe, needrestart and the package each restart a service of the backup.
  await lb2.perform(...upgrade("libssl3t64"), ...units.map((unit) => exits(1, isSame(unit))));
  await lb2.perform(...upgrade("keepalived"), exits(1, isSame("keepalived")), healthy);

  await lb1.perform(
    ...addHook("HUP, nginx"),
    keepAlive.drainAtShutdown,
    write("/etc/needrestart/conf.d/reboot-instead.conf", blockWith(upgradesPage, "override_rc")),
    write("/usr/sbin/policy-rc.d", blockWith(upgradesPage, "exit 101")),
    run("chmod +x /usr/sbin/policy-rc.d"),
    // The test decides when the time has come.
    write("/etc/apt/apt.conf.d/90reboot-instead", blockWith(upgradesPage, "Automatic-Reboot").replace("02:00", "+600")),
    run("! needrestart -b -r l -l | grep ^NEEDRESTART-SVC"),
    ...upgrade("libssl3t64", "keepalived", "nginx"),
    ...units.map(isSame),
    run("cat /run/systemd/shutdown/scheduled", /^MODE=reboot$/m),
  );
  expect(busy.lines.filter((line) => line !== "browsers lb1")).toEqual([]);

  await lb1.shutDown("shutdown -r now");
  await busy.untilServedBy("lb2", answersInRow);
  await lb1.bootAgain();
  await lb1.perform(
    run("journalctl -b -1 -t baton", /The drainHook of this host has run.*8 connections survived the move/s),
    run("! needrestart -b -r l -l | grep ^NEEDRESTART-SVC"),
    healthy,
  );
  await lan.untilHeldBy("lb1");
  expect(busy.failures).toEqual([]);
});
