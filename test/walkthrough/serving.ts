/** Walkthroughs on two Debian hosts that run HAProxy: as a pair with keepalived, and as a cluster on a LAN. */
import type { LabOptions } from "../../services/lab/options.ts";
import { install } from "./installing.ts";
import { blockWith } from "./quotes.ts";
import { exits, on, retry, run, type Step, shown, start, write } from "./step.ts";

export const servingPackages = "keepalived,haproxy,curl";

const [floatingPage, lanPage, drainPage] = ["docs/setup/floating.md", "docs/setup/lan.md", "docs/operations/drain.md"];
const ask = "curl -sS -m 5 10.0.1.100";
const answers = (host: string): Step[] => on("client1", retry(ask, new RegExp(`^${host}$`)));

/** HAProxy answers with the name of its host. */
const serve = (host: string): Step[] => [
  write(
    "/etc/haproxy/haproxy.cfg",
    `frontend web\n mode http\n bind :80\n timeout client 1h\n http-request return content-type text/plain string ${host}\n`,
  ),
  run("systemctl restart haproxy"),
];

/** A client connects before `steps`. It sends its request some seconds after new connections reach `target`, and `source` must answer. */
const whileConnected = (source: string, target: string, steps: readonly Step[]): Step[] => [
  ...answers(source),
  ...on(
    "client1",
    run("exec 3<>/dev/tcp/10.0.1.100/80"),
    start(
      `(until [ "$(${ask})" = ${target} ]; do sleep 3; done; sleep 8; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3 >/run/answer)`,
    ),
    run("exec 3>&-"),
  ),
  ...steps,
  ...on("client1", run("wait $! && tail -n 1 /run/answer", new RegExp(`^${source}$`))),
];

const keepalived = (priority: number, peer: string): Step[] => [
  write(
    "/etc/keepalived/keepalived.conf",
    `vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\npriority ${priority}\nunicast_peer {\n${peer}\n}\nvirtual_ipaddress {\n10.0.1.100/24\n}\n}\n`,
  ),
  run("systemctl restart keepalived"),
];

const initPair = run("baton floating init --yes", /^tcp\/80 +haproxy +yes/m);
const storeCheck = run("baton floating init --check http:80/ --yes", /^The agent runs\.$/m);
const drain = run("baton drain --deadline 10m --on-deadline cut");
const resume = run("baton resume");

const pair: readonly Step[] = [
  ...on("lb1", ...serve("lb1"), ...keepalived(150, "10.0.1.12"), install),
  ...on("lb2", ...serve("lb2"), ...keepalived(100, "10.0.1.11"), install),
  ...on("lb1", shown("docs/installing.md", run("baton doctor"))),
  ...on("lb1", shown(floatingPage, initPair, { command: "baton floating init" })),
  ...on("lb2", initPair),
  ...["lb1", "lb2"].flatMap((host) => on(host, storeCheck)),
  ...whileConnected("lb1", "lb2", [
    ...on("lb1", shown(floatingPage, retry("baton floating", /this host +1 +\S+ ok$/m))),
    ...on("lb1", run("baton drain --dry-run"), shown(floatingPage, drain)),
  ]),
  ...on("lb1", run("apt-get install --only-upgrade haproxy"), run("systemctl restart haproxy")),
  ...on("lb1", shown(floatingPage, resume)),
  ...answers("lb1"),
  ...on("lb1", shown(floatingPage, retry("baton floating history", /10\.0\.1\.100/))),
  ...on("lb2", retry("baton drain"), run("systemctl restart haproxy"), resume),
  ...on(
    "lb1",
    shown(drainPage, run("baton drain-at-shutdown 5m")),
    run("journalctl -u baton-shutdown"),
    run("baton drain-at-shutdown off"),
    shown(floatingPage, retry("baton floating rm 10.0.1.100")),
  ),
  ...answers("lb1"),
];

const joinLine = "$(grep -o 'baton join .*' printed)";

/** The operator has run `baton init` on the second host too, and pastes the commands of the refusal. */
const joinAfterInit: readonly Step[] = [
  run("baton init --agent"),
  retry("baton instances", /vm-b +connected/),
  exits(3, run(`${joinLine} 2>/run/refusal`)),
  run("grep '^     ' /run/refusal | sh -ex", /systemctl disable/),
  run(joinLine),
];

const lan: readonly Step[] = [
  ...on("vm-a", ...serve("vm-a"), install, {
    ...shown(lanPage, run("baton init --agent --agents vm-b")),
    savedAs: "printed",
  }),
  ...on("vm-b", ...serve("vm-b"), install, ...joinAfterInit),
  ...on(
    "vm-a",
    shown(lanPage, retry("baton instances", /vm-a.*vm-b/s)),
    shown(lanPage, retry("baton addresses add 10.0.1.100 --instance vm-a --edge lan")),
    retry("baton doctor"),
  ),
  ...whileConnected("vm-a", "vm-b", [
    ...on("vm-a", shown(lanPage, retry("baton flows 10.0.1.100", / 80 +vm-a +open /))),
    ...on("vm-a", shown(lanPage, run("baton remap 10.0.1.100 --to vm-b --wait completed"))),
  ]),
  ...on(
    "vm-a",
    shown(lanPage, retry("baton status", /healthy/)),
    run("baton addresses set 10.0.1.100 --check http:80/"),
  ),
  ...whileConnected("vm-b", "vm-a", [
    ...on("vm-a", shown(drainPage, retry("baton drain vm-b --dry-run")), shown(drainPage, run("baton drain vm-b"))),
  ]),
  ...on("vm-a", shown(drainPage, run("baton instances")), shown(drainPage, run("baton resume vm-b"))),
  ...answers("vm-b"),
];

const rehearsal: readonly Step[] = [
  ...["vm-a", "vm-b"].flatMap((host) =>
    on(
      host,
      write("/run/setting", blockWith("docs/setup/edges.md", "rehearsalPort")),
      run("cat /run/setting >>/etc/baton/agent.yaml && systemctl restart baton-agent"),
    ),
  ),
  ...on("vm-a", retry("baton addresses add 10.0.1.101 --instance vm-a --edge lan")),
  ...on("client1", install, retry("ping -c 1 -W 1 10.0.1.101"), start("(baton rehearse 10.0.1.101 >rehearsed 2>&1)")),
  ...on("vm-a", retry("grep 'Now run' rehearsed"), run("baton remap 10.0.1.101 --to vm-b")),
  ...on(
    "client1",
    shown("docs/setup/edges.md", run("wait $! && cat rehearsed"), { command: "baton rehearse 10.0.1.101" }),
  ),
];

const removal: readonly Step[] = on(
  "vm-a",
  shown(lanPage, retry("baton addresses rm 10.0.1.100")),
  retry("baton drain vm-b"),
  shown(lanPage, run("baton nodes remove vm-b")),
  retry("baton status", /is healthy/),
);

export const serving: Readonly<Record<string, { steps: readonly Step[]; network: Partial<LabOptions> }>> = {
  "upgrade two HAProxy hosts with keepalived": { steps: pair, network: { edge: "keepalived-alone" } },
  "set up a cluster on a LAN, drain a host, and rehearse": {
    steps: [...lan, ...rehearsal, ...removal],
    network: { edge: "lan", hosts: "real" },
  },
};
