/** Walkthroughs of the three ways to set up real hosts, and of what the runbook does there. */
import { blockWith } from "./quotes.ts";
import { empty, exits, on, retry, run, type Step, shown, start, write } from "./step.ts";

const page = "docs/setup/by-hand.md";
export const install: Step = run("apt-get install ./baton_0.8.0_amd64.deb");
const instances = ["vm-a", "vm-b"];
const reachable = on("client1", retry("ping -c 1 -W 1 203.0.113.10"));
const noTables = run("nft list tables", /^(?!.*baton)/s);

const firstAddress = (host: string): Step[] => [
  ...on(
    host,
    shown(page, retry("baton instances", /vm-a.*vm-b/s)),
    shown("docs/setup/gateways.md", retry("baton gateways", /gw1/)),
    shown("docs/setup/gateways.md", run("baton addresses add 203.0.113.10 --instance vm-a")),
    retry("baton remap 203.0.113.10 --to vm-b --dry-run"),
    run("baton remap 203.0.113.10 --to vm-b"),
    retry("baton remaps", /completed/),
    shown("docs/setup/gateways.md", retry("baton addresses")),
  ),
  ...reachable,
];

const withUnits: readonly Step[] = [
  ...on(
    "coordinator1",
    install,
    run("baton doctor", /nftables/),
    run("baton config nats --output /etc/baton/nats.conf"),
    run("baton config tracker --output /etc/baton/tracker.yaml"),
    run("baton config coordinator --public 203.0.113.0/24 --output /etc/baton/coordinator.yaml"),
    run("systemctl enable --now baton-nats baton-tracker baton-coordinator"),
    run("export BATON_ENDPOINT=10.77.0.41:7400"),
  ),
  ...on(
    "gw1",
    install,
    // `baton config` finds a gateway's public device by the default route.
    run("ip route replace default via 198.51.100.2"),
    run("baton config gateway --control 10.77.0.41 --output /etc/baton/gateway.yaml"),
    run("systemctl enable --now baton-gateway-gate baton-gateway"),
  ),
  ...instances.flatMap((host) =>
    on(
      host,
      install,
      run("baton config agent --control 10.77.0.41 --output /etc/baton/agent.yaml"),
      run("systemctl enable --now baton-agent-gate baton-agent"),
    ),
  ),
  ...firstAddress("coordinator1"),
];

const maintenance: readonly Step[] = [
  ...["nft flush ruleset", "systemctl restart nftables", "systemctl reload nftables"].flatMap((flush) =>
    on("gw1", run(flush), retry("nft list table inet baton", /203\.0\.113\.10/)),
  ),
  ...on(
    "vm-b",
    run("nft list ruleset", /table inet baton /),
    run("echo 'sshTunnels: true' >>/etc/baton/agent.yaml"),
    exits(2, run("baton doctor --fix", /ssh\.conf/)),
    run("baton doctor --fix --yes"),
    run("systemctl daemon-reload"),
    install,
    run("systemctl restart baton-agent"),
    run("systemctl show baton-agent", /^PrivateDevices=no/m),
    retry("baton doctor"),
    run("export SYSTEMD_PAGER=cat"),
    run("journalctl -u baton-agent", /"level"/),
    run("journalctl -u 'baton-*'", /"level"/),
  ),
  ...on("gw1", run("export SYSTEMD_PAGER=cat"), run("journalctl -u baton-gateway", /packets take the/)),
  ...on(
    "coordinator1",
    run("systemctl stop baton-coordinator baton-nats && rm -r /var/lib/baton/nats/*"),
    run("systemctl start baton-nats baton-coordinator"),
    retry("baton gateways", /held back/),
    retry("baton addresses add 203.0.113.10 --instance vm-b"),
    run("baton cluster begin-anew"),
    retry("baton gateways", /^(?!.*held back).*gw1/s),
  ),
  ...reachable,
  ...on(
    "vm-a",
    run("echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes"),
    run("apt-get remove baton"),
    noTables,
    run("ls /etc/baton", /agent\.yaml/),
    run("apt-get purge baton"),
    exits(1, run("test -e /etc/baton -o -e /var/lib/baton", empty)),
  ),
];

const service = (kind: string, configuration: string): Step[] => [
  install,
  write(`/etc/baton/${kind}.yaml`, configuration),
  start(`baton ${kind} --config /etc/baton/${kind}.yaml`),
];
const vmA = blockWith(page, "name: vm-a");
const vmB = vmA.replace("vm-a", "vm-b").replace("10.77.0.11, 10.77.0.111", "10.77.0.12, 10.77.0.112");
const stopService = run("kill $! && wait $!");

const byHand: readonly Step[] = [
  ...on(
    "nats1",
    write("/etc/nats-server.conf", blockWith(page, "store_dir")),
    run("install -d -o nats -g nats /var/lib/nats"),
    run("systemctl restart nats-server"),
  ),
  ...on("tracker1", ...service("tracker", blockWith(page, "name: tracker1"))),
  ...on(
    "coordinator1",
    ...service("coordinator", blockWith(page, "name: coordinator1")),
    run("export BATON_ENDPOINT=10.77.0.41:7400"),
    retry("baton cluster members", /tracker1.*alive/),
  ),
  ...on("gw1", ...service("gateway", blockWith(page, "name: gw1"))),
  ...on("vm-a", ...service("agent", vmA)),
  ...on("vm-b", ...service("agent", vmB)),
  ...firstAddress("coordinator1"),
  ...on("vm-b", stopService, run("baton agent --cleanup"), noTables),
  ...on("gw1", stopService, run("baton gateway --cleanup"), noTables),
];

/** `index`: the place of the host's line in the output of `baton init`. */
const joining = (host: string, index: number): Step[] =>
  on(
    host,
    install,
    run(`read -r coordinator token < <(grep -oP 'baton join \\K.*' printed | sed -n ${index + 1}p)`),
    run("baton join $coordinator $token"),
  );

const secure: readonly Step[] = [
  ...on("gw1", install, run("ip route replace default via 198.51.100.2"), {
    ...run("baton init 203.0.113.0/24 --gateway --agents vm-a,vm-b", /baton join /),
    savedAs: "printed",
  }),
  ...instances.flatMap(joining),
  ...firstAddress("gw1"),
  ...on("vm-b", run("baton hosting on", /Hosting is on/)),
  ...on("gw1", retry("baton cluster members", /vm-b .* ready +[1-9]/)),
  ...on("vm-b", run("baton hosting off", /It has no shards/)),
  ...on("gw1", retry("baton cluster members", /vm-b +agent +alive/)),
];

const joinAs = (printed: string): Step[] => [
  install,
  run(`read -r coordinator token < <(grep -oP 'baton join \\K.*' ${printed})`),
];

const controlPage = "docs/setup/high-availability.md";

const highlyAvailable: readonly Step[] = [
  ...on(
    "coordinator1",
    install,
    run("hostname c1"),
    { ...run("baton init 203.0.113.0/24 --gateways gw1 --agents vm-a,vm-b"), savedAs: "first" },
    retry("baton addresses"),
    { ...shown(controlPage, run("baton nodes add c2 --role control", /^baton join /)), savedAs: "for-c2" },
    { ...run("baton nodes add c3 --role control", /^baton join /), savedAs: "for-c3" },
  ),
  ...on("gw1", run("ip route replace default via 198.51.100.2")),
  ...["gw1", "vm-a"].flatMap((host) =>
    on(host, ...joinAs(`<(grep -F .${host}. first)`), run("baton join $coordinator $token")),
  ),
  ...on("coordinator1", retry("baton addresses add 203.0.113.10 --instance vm-a")),
  ...on("coordinator2", ...joinAs("for-c2"), run("baton join $coordinator $token", /one copy, on c1/)),
  ...on(
    "coordinator3",
    ...joinAs("for-c3"),
    run("baton join $coordinator $token", /three copies/),
    run("baton nodes retry", /three copies/),
    shown(controlPage, retry("baton status", /(^c\d +control +up .*){3}/ms)),
  ),
  ...on("coordinator1", run("ip link set eth0 down && systemctl stop baton-coordinator baton-tracker baton-nats")),
  ...on("coordinator2", { ...retry("baton nodes add vm-b --role agent"), savedAs: "for-b" }),
  ...on("vm-b", ...joinAs("for-b"), run("baton join $coordinator $token")),
  ...on(
    "coordinator3",
    retry("baton remap 203.0.113.10 --to vm-b --dry-run"),
    run("baton remap 203.0.113.10 --to vm-b"),
    shown(controlPage, run("baton nodes remove c1", /one copy, on c2/)),
    retry("baton remaps", /completed/),
  ),
  ...reachable,
];

const backupPage = "docs/operations/backup.md";
const restore = run("baton restore baton.backup", /Started baton-nats, baton-coordinator, baton-tracker/);

/** The first host ends for good, and a host with another address takes its place. */
const restoring: readonly Step[] = [
  ...on("coordinator1", install, {
    ...run("baton init 203.0.113.0/24 --gateways gw1 --agents vm-a,vm-b"),
    savedAs: "printed",
  }),
  ...on("gw1", run("ip route replace default via 198.51.100.2")),
  ...[...instances, "gw1"].flatMap(joining),
  ...firstAddress("coordinator1"),
  ...on(
    "coordinator1",
    shown(backupPage, run("baton backup /var/backups/baton.backup", /key of the cluster's CA/)),
    run("rm /var/backups/baton.backup"),
    write("/etc/systemd/system/baton-backup.service", blockWith(backupPage, "ExecStart")),
    write("/etc/systemd/system/baton-backup.timer", blockWith(backupPage, "OnCalendar")),
    run("systemctl enable --now baton-backup.timer"),
    run("systemctl start baton-backup && cp /var/backups/baton.backup ."),
  ),
  ...on("tracker1", install, exits(3, run("baton restore baton.backup", /still runs/))),
  ...on("coordinator1", run("ip link set eth0 down")),
  ...on("tracker1", shown(backupPage, restore)),
  ...["gw1", ...instances].flatMap((host) => on(host, retry("baton reconnect 10.77.0.31", /now uses the coordinator/))),
  ...on(
    "tracker1",
    shown(backupPage, retry("baton addresses", /203\.0\.113\.10 +vm-b/)),
    retry("baton remap 203.0.113.10 --to vm-a --wait completed"),
    retry("baton doctor"),
  ),
  ...reachable,
];

export const installing: Readonly<Record<string, readonly Step[]>> = {
  "install, maintain and remove a cluster with systemd's units": [...withUnits, ...maintenance],
  "start a cluster from the configurations in the page": byHand,
  "set up a secure cluster with one command for each host": secure,
  "grow to three control hosts, and lose the first": highlyAvailable,
  "back up a cluster, and restore it on another host": restoring,
};
