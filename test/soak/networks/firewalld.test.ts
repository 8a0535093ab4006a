/** The commands that baton advises, on hosts with systemd and the firewalld of Debian 12 and 13. Needs Debian's mirror. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, it } from "vitest";
import { debianWith, performOnHosts } from "../../walkthrough/hosts.ts";
import { exits, on, retry, run, type Step, start } from "../../walkthrough/step.ts";
import { builtDeb } from "../built-packages.ts";
import { inFull } from "../extent.ts";

const timeout = 20 * 60_000;
const execute = promisify(execFile);
let share: string;

beforeAll(async () => {
  share = mkdtempSync(join(tmpdir(), "baton-hosts-"));
  await execute("cp", [await builtDeb(), share]);
  return () => rmSync(share, { recursive: true, force: true });
}, timeout);

const address = "203.0.113.10";
/** The set-up needs hosts without rules, also if firewalld was still starting. */
const stopFirewall = "systemctl stop firewalld && nft flush ruleset";
const install = run(`${stopFirewall} && dpkg --install baton_*.deb`);
/** The unit may count as started before the rules are in the kernel. */
const startFirewall = [run("systemctl restart firewalld"), retry("firewall-cmd --state")];
const doctor = 'baton doctor --json | grep -oP \'\\{"name":"forwarding".*?\\}\'';
const advice = `${doctor} | grep -oP '"next":"\\K[^"]*'`;
const ping = `ping -c 1 -W 1 ${address}`;
/** vm-a echoes a line on the connection that the client has opened at the beginning. */
const echoes = (word: string) =>
  on("client1", run(`echo ${word} >&5 && read -r -t 20 line <&5 && test $line = ${word}`));

const steps: readonly Step[] = [
  ...on("coordinator1", install, run("baton init 203.0.113.0/24")),
  ...on("gw1", run("ip route replace default via 198.51.100.2")),
  ...Object.entries({ gw1: "gateway", "vm-a": "agent", "vm-b": "agent" }).flatMap(([host, role]) => [
    ...on("coordinator1", { ...retry(`baton nodes add ${host} --role ${role}`), savedAs: "printed" }),
    ...on(host, install, run("$(grep -oP 'baton join .*' printed)")),
  ]),
  ...on("vm-a", start("/usr/lib/baton/node/bin/node -e 'net.createServer((socket) => socket.pipe(socket)).listen(7)'")),
  ...on("coordinator1", retry(`baton addresses add ${address} --instance vm-a`)),
  ...on("client1", run(stopFirewall), retry(ping), retry(`exec 5<>/dev/tcp/${address}/7`)),
  ...echoes("open"),

  ...on("gw1", ...startFirewall),
  ...on("client1", exits(1, run(`ping -c 20 -i 0.2 -W 1 ${address}`))),
  ...on(
    "gw1",
    retry("journalctl --unit baton-gateway", /run: for device in .* --new-policy baton .*10\.77\.0\.0\/24/),
    run(`eval "$(${advice})"`, /success/),
    run(doctor, /"state":"ok"/),
  ),
  ...echoes("forwarded"),

  ...on("vm-b", ...startFirewall),
  ...on("coordinator1", run(`! baton remap ${address} --to vm-b --channel direct --yes --wait draining`, /A firewall/)),
  ...on(
    "vm-b",
    exits(2, run("baton doctor --fix", /--new-policy baton.*nothing was changed/s)),
    run("baton doctor --fix --yes", /success.*forwarding +ok/s),
    run("baton doctor --fix", /nothing that --fix can mend/),
  ),
  ...on("coordinator1", run(`baton remap ${address} --to vm-b --channel direct --yes --wait draining`)),
  ...echoes("followed"),

  ...["gw1", "vm-b"].flatMap((host) => on(host, ...startFirewall, run(doctor, /"state":"ok"/))),
  ...echoes("restarted"),

  // The tunnel's own packets need its port.
  ...on("client1", run("exec 5<&-")),
  ...on("coordinator1", retry(`baton remap ${address} --to vm-a --channel direct --yes --linger 1s --wait completed`)),
  ...on("vm-b", run("firewall-cmd --add-port 47890/udp && firewall-cmd --add-protocol 47")),
  ...on("client1", run(`exec 5<>/dev/tcp/${address}/7`)),
  ...on("coordinator1", retry(`baton remap ${address} --to vm-b --channel vxlan --yes --wait draining`)),
  ...echoes("tunnelled"),
];

it.each(["trixie", ...inFull("bookworm")])(
  "the advised commands let a gateway and a target forward on %s",
  { timeout },
  async (suite) =>
    performOnHosts({ root: await debianWith("firewalld", suite, "firewalld"), share }, steps, {
      name: "baton-t-firewalld",
      mtu: 1600,
    }),
);
