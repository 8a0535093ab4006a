/** Runs the Ansible play for a pair, as docs/operations/fleet.md has it, over SSH on two Debian containers with systemd. Needs Debian's mirror. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { Traffic } from "../../system/floating/traffic.ts";
import { boot, debianWith } from "../../walkthrough/hosts.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { retry, run, type Step, write } from "../../walkthrough/step.ts";
import { builtDeb } from "../built-packages.ts";

const execute = promisify(execFile);
const timeout = 20 * 60_000;
const units = "/etc/systemd/system";

function setUp(lan: Lan, host: string): Step[] {
  const server = `/share/files/usr/lib/baton/node/bin/node /share/files/usr/lib/baton/dist/services/lab/traffic/server.js ${host} ${lan.address}`;
  const instance = `interface eth0\nvirtual_router_id 51\npriority ${host === "lb1" ? 150 : 100}`;
  return [
    write("/etc/hosts", lan.hosts.map((name) => `${name === host ? "127.0.1.1" : lan.own(name)} ${name}\n`).join("")),
    write(
      "/etc/keepalived/keepalived.conf",
      `vrrp_instance pair {\n${instance}\nvirtual_ipaddress { ${lan.address}/24 }\n}\n`,
    ),
    write(`${units}/server.service`, `[Service]\nExecStart=sh -c 'sleep infinity | ${server}'\n`),
    run(`install -D -m 600 key.pub /root/.ssh/authorized_keys && mkdir ${units}/baton-agent.service.d`),
    // The agent's start outlasts its job, as on a slow host.
    write(`${units}/baton-agent.service.d/slow.conf`, "[Service]\nExecStartPre=sleep 22\n"),
    run("systemctl daemon-reload && systemctl start server keepalived"),
    retry("ss -tln", /:7000 /),
  ];
}

it("installs baton on a pair of slow hosts, and upgrades both while no connection breaks", { timeout }, async () => {
  const share = mkdtempSync(join(tmpdir(), "baton-pair-"));
  onTestFinished(() => rmSync(share, { recursive: true, force: true }));
  const root = await debianWith("pair", "bookworm", "keepalived,openssh-server,python3-apt,xz-utils");
  const deb = await builtDeb();
  await execute("sh", ["-ec", `dpkg-deb --extract ${deb} files; ssh-keygen -q -t ed25519 -N '' -f key`], {
    cwd: share,
  });
  const lan = new Lan(4);
  onTestFinished(() => lan[Symbol.asyncDispose]());
  const terminals = await Promise.all(
    lan.hosts.map(async (name) => {
      // The server listens at the floating address alone.
      lan.sh(name, "sysctl -qw net.ipv4.ip_nonlocal_bind=1");
      const terminal = await boot({ root, share }, { name, namespace: lan.inside(name).at(-1) ?? "" });
      for (const step of setUp(lan, name)) await terminal.perform(step);
      return terminal;
    }),
  );
  await lan.untilHeldBy("lb1");
  const traffic = new Traffic(lan, { udp: false });
  await traffic.open("first", "lb1");
  await traffic.visit(100);

  writeFileSync(join(share, "play.yaml"), blockWith("docs/operations/fleet.md", "floating init"));
  writeFileSync(
    join(share, "hosts"),
    lan.hosts.map((host) => `${host} ansible_user=root ansible_host=${lan.own(host)}\n`).join(""),
  );
  // In place of an upgrade: ends all connections of the host's server.
  const upgrade = "sh -c 'systemctl restart server && touch /upgraded'";
  const ssh = "-F none -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i key";
  const env = {
    ...process.env,
    ANSIBLE_HOME: share,
    ANSIBLE_SSH_ARGS: ssh,
    ANSIBLE_PIPELINING: "1",
    LC_ALL: "C.UTF-8",
  };
  const command = [
    "ansible-playbook",
    "--inventory",
    "hosts",
    "--extra-vars",
    JSON.stringify({ deb, upgrade, init_options: "--peer lb1,lb2 --include 7000-7002,8080" }),
    "play.yaml",
  ];
  const play = execute("env", [...lan.inside("near"), ...command], { env, cwd: share });
  onTestFinished(() => void play.child.kill());
  play.child.stdout?.pipe(process.stdout, { end: false });
  const untilHeldBy = (holder: string) =>
    expect.poll(() => lan.hosts.filter((host) => lan.holds(host)), { timeout, interval: 500 }).toEqual([holder]);
  const clients = async () => {
    await untilHeldBy("lb2");
    await traffic.open("second", "lb2");
    await traffic.close("first");
    await untilHeldBy("lb1");
    await terminals[1]?.perform(retry("grep -sa '[d]rain.--deadline' /proc/*/cmdline", /drain/));
    await traffic.close("second");
  };
  const [{ stdout }] = await Promise.all([play, clients()]);
  await traffic.endVisits();
  expect(stdout.match(/6\d connections survived the move; then (?![^\n]*( cut|gave up))/g)).toHaveLength(2);
  for (const terminal of terminals) await terminal.perform(run("rm /upgraded && baton resume", /not drained/));
});
