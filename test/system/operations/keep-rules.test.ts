/** What nftables.service removes when it stops, and the limit of the drain at shutdown, in a container with this machine's systemd and baton's units. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { boot } from "../../walkthrough/hosts.ts";
import { empty, retry, run, type Step, write } from "../../walkthrough/step.ts";
import { Namespace } from "../kernel/namespace.ts";
import { until } from "../lab-fixture.ts";

const units = "/etc/systemd/system";
const smallRoot = `mkdir -p usr var etc/systemd/system && ln -s usr/bin usr/sbin usr/lib usr/lib64 .
cp /usr/lib/os-release etc && systemd-id128 new >etc/machine-id && echo root:x:0:0::/root:/bin/sh >etc/passwd
echo 'table inet own {}' >etc/nftables.conf && cp -r opt/baton/packaging/systemd/*.service* .${units}`;

const install = run("sh /opt/baton/packaging/scripts/postinst configure earlier");
/** As an agent of version 0.4.0 has left the host. */
const upgrade = [run("systemctl start baton-agent-gate"), install, retry("systemctl is-active baton-keep-rules")];
const ownStop = [
  run(`mkdir ${units}/nftables.service.d`),
  write(`${units}/nftables.service.d/10-own.conf`, "[Service]\nExecStop=\nExecStop=nft delete table inet own\n"),
  run("systemctl daemon-reload"),
];
const stop = (tables: RegExp): Step => run("systemctl stop nftables && nft list tables", tables);

async function tablesAfterShutdown(steps: readonly Step[], verb = "exit"): Promise<string[]> {
  const host = new Namespace("keep-rules");
  const share = mkdtempSync(join(tmpdir(), "baton-t-keep-rules-"));
  onTestFinished(() => {
    host[Symbol.dispose]();
    rmSync(share, { recursive: true });
  });
  const root = join(share, "root");
  cpSync(join(repositoryRoot, "packaging"), join(root, "opt/baton/packaging"), { recursive: true });
  execFileSync("sh", ["-ec", smallRoot], { cwd: root });
  const terminal = await boot({ root, share }, { name: "host", namespace: host.name });
  const load = run("systemctl start nftables && nft add table inet other");
  for (const step of [load, ...steps, load]) await terminal.perform(step);
  // The shell ends first, because systemd would wait for it.
  await terminal.perform(run(`systemd-run sh -c "tail --pid=$$ -s 0.1 -f /dev/null; systemctl ${verb}"`));
  await expect(terminal.perform(run("exit"))).rejects.toThrow("the shell has ended");
  await until("the shutdown", 120_000, () => execFileSync("ip", ["netns", "pids", host.name]).length === 0);
  return host.exec("nft", "list", "tables").match(/own|other|limit_\w+/g) ?? [];
}

test("an installation without a set-up leaves nftables.service as it was", async () => {
  expect(await tablesAfterShutdown([install])).toEqual([]);
});

test("an upgraded host keeps its rules in a shutdown, but not at a stop of nftables.service (D14)", async () => {
  const restart = run("systemctl restart baton-keep-rules");
  expect(await tablesAfterShutdown([...upgrade, restart, stop(empty)])).toEqual(["own", "other"]);
});

test("an administrator's own ExecStop runs at a stop and in a shutdown (D14)", async () => {
  expect(await tablesAfterShutdown([...upgrade, ...ownStop, stop(/other/)])).toEqual(["other"]);
});

test.each([
  ["reboot", "LIMIT=300000ms", "300000ms"],
  ["poweroff", "LIMIT=300000ms", "30000ms"],
  ["poweroff", "LIMIT=90000ms POWER_OFF_LIMIT=120000ms", "90000ms"],
])("a %s with %s drains for at most %s", async (verb, settings, limit) => {
  const steps = [
    run(`mkdir /opt/baton/bin ${units}/baton-shutdown.service.d`),
    // A table outlasts the container, so this program notes its limit there.
    write("/opt/baton/bin/baton", '#!/bin/sh\nnft add table inet "limit_$2"\n'),
    write(
      `${units}/baton-shutdown.service.d/limit.conf`,
      `[Unit]\nAfter=nftables.service\n[Service]\nEnvironment=${settings}\n`,
    ),
    ...ownStop,
    run("chmod +x /opt/baton/bin/baton && systemctl start baton-shutdown && systemctl restart baton-shutdown"),
  ];
  expect(await tablesAfterShutdown(steps, verb)).toEqual(["other", `limit_${limit}`]);
});
