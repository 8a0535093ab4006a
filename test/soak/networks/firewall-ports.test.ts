/** The README's cluster behind ufw and firewalld, with the lines of docs/requirements.md, on hosts with systemd. Needs Debian's mirror. */
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it, onTestFinished } from "vitest";
import { debianWith, performOnHosts } from "../../walkthrough/hosts.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { exits, on, retry, run, type Step, start } from "../../walkthrough/step.ts";
import { builtDeb } from "../built-packages.ts";

const page = "docs/requirements.md";
const address = "10.0.1.100";
const pasted = (text: string): Step[] =>
  blockWith(page, text)
    .trim()
    .split("\n")
    .map((line) => run(line));
const install = run("systemctl stop firewalld && nft flush ruleset && dpkg --install baton_*.deb");
const serve = start("/usr/lib/baton/node/bin/node -e 'net.createServer((socket) => socket.pipe(socket)).listen(7)'");
const echoes = (word: string) =>
  on("client1", run(`echo ${word} >&5 && read -r -t 20 line <&5 && test $line = ${word}`));

const firewalls = {
  ufw: {
    start: [run("ufw logging off && ufw allow 7/tcp && ufw --force enable")],
    open: pasted("ufw allow"),
  },
  firewalld: {
    start: [
      run("systemctl restart firewalld"),
      retry("firewall-cmd --state"),
      run("firewall-cmd --permanent --add-port 7/tcp && firewall-cmd --reload"),
    ],
    open: pasted("firewall-cmd"),
  },
};

const stepsOf = (firewall: (typeof firewalls)["ufw"]): Step[] => [
  ...["vm-a", "vm-b"].flatMap((host) => on(host, install, ...firewall.start, serve)),
  ...on("vm-a", { ...run("baton init --hosting --agent --agents vm-b"), savedAs: "printed" }),
  // The control: the firewall keeps vm-b out.
  ...on("vm-b", exits(1, run("timeout 3 bash -c '</dev/tcp/10.77.0.11/7400' || false"))),
  ...["vm-a", "vm-b"].flatMap((host) => on(host, ...firewall.open)),
  ...on("vm-b", run("$(grep -o 'baton join .*' printed)")),
  ...["vm-a", "vm-b"].flatMap((host) => on(host, retry("baton doctor --fix --yes"))),
  ...on("vm-a", retry(`baton addresses add ${address} --instance vm-a --edge lan`), retry("baton status", /healthy/)),
  ...on("client1", run("systemctl stop firewalld"), retry(`exec 5<>/dev/tcp/${address}/7`)),
  ...echoes("open"),
  ...on("vm-a", retry(`baton remap ${address} --to vm-b --yes --wait draining`)),
  ...echoes("followed"),
  ...on("client1", run("exec 5<&-")),
  ...on("vm-a", retry(`baton remap ${address} --to vm-a --yes --linger 1s --wait completed`)),
  ...on("vm-a", run("baton drain vm-a", /You can switch it off now/), run("baton resume vm-a", /in service again/)),
];

it.each(Object.entries(firewalls))(
  "a cluster forms and drains behind %s with the page's lines",
  { timeout: 20 * 60_000 },
  async (_name, firewall) => {
    const share = mkdtempSync(join(tmpdir(), "baton-hosts-"));
    onTestFinished(() => rmSync(share, { recursive: true, force: true }));
    copyFileSync(await builtDeb(), join(share, "baton_test.deb"));
    const root = await debianWith("firewalls", "trixie", "firewalld,ufw");
    await performOnHosts({ root, share }, stepsOf(firewall), {
      name: "baton-t-ports",
      edge: "lan",
      hosts: "real",
    });
  },
);
