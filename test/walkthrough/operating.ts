/** Walkthroughs of the pages that operate a running cluster. Each starts a lab from the checkout. */
import { blockWith } from "./quotes.ts";
import { empty, exits, retry, run, type Step, shown, start } from "./step.ts";

const useLab = run('eval "$(npm run -s lab -- env)"', empty);
const up = (options: string): Step[] => [run(`baton lab up ${options}`, /is up/), useLab];
const isAt = (instance: string): Step => retry("baton addresses list", new RegExp(`203\\.0\\.113\\.10 +${instance}`));
const toVmB = /203\.0\.113\.10.*vm-b/s;
const moveBack = run("baton remap 203.0.113.10 --to vm-a --linger 200ms --wait completed");

/** Starts a remap, and sets $id. It drains as long as a connection is open. */
const drain = (to: string, options = ""): Step =>
  run(
    `id=$(baton remap 203.0.113.10 --to ${to} --linger 200ms ${options} --wait draining --json | grep -oP '"id":"\\K[^"]+' | tail -n 1); echo $id`,
    /^\S+$/,
  );

const listen = (instance: string): Step[] => [
  start(
    `baton lab exec ${instance} -- node -e 'net.createServer((socket) => socket.on("error", () => {})).listen(80)'`,
  ),
  retry(`baton lab exec ${instance} -- ss -ltn`, /:80 /),
];

const serveHealth = (instance: string): Step[] => [
  start(`baton lab exec ${instance} -- node -e 'http.createServer((_, response) => response.end()).listen(8080)'`),
  retry(`baton lab exec ${instance} -- ss -ltn`, /:8080 /),
];

const newestRemap = run(`id=$(baton remaps --json | grep -oP '"id":"\\K[^"]+' | head -n 1); echo $id`, /^\S+$/);
const allEnded = retry("baton remaps --open --json", /^\[\]$/);

const connect: readonly Step[] = [
  start("baton lab exec client1 -- bash -c 'cat </dev/tcp/203.0.113.10/80'"),
  retry("baton lab exec client1 -- ss -tn state established", /203\.0\.113\.10:80/),
  retry("baton flows 203.0.113.10", /198\.51\.100\.2/),
];

const [logsPage, collect] = ["docs/operations/logs.md", "baton flows --follow --json --durable logs"];
const shipLogs: readonly Step[] = [
  run("cd /run"),
  shown(logsPage, run("baton users add logs --role collect --export keys")),
  ...listen("vm-a"),
  run("baton lab exec client1 -- bash -c ': </dev/tcp/203.0.113.10/80'"),
  retry("BATON_IDENTITY=keys/identity.json baton flows --since 1h", /closed/),
  start(`(BATON_IDENTITY=keys/identity.json ${collect} >collected)`),
  shown(logsPage, retry("cat collected", /"closed"/), { command: collect }),
  shown(logsPage, retry("BATON_IDENTITY=keys/identity.json baton subscriptions", /^logs .* single +0 /m), {
    command: "baton subscriptions",
  }),
];

export const firstSteps: readonly Step[] = [
  run("npm run lab -- up", /lab baton is up/),
  useLab,
  run("bin/baton addresses", /203\.0\.113\.10 +vm-a/),
  run("npm run lab -- exec client1 -- ping -c 3 203.0.113.10", /3 received/),
  run("bin/baton remap 203.0.113.10 --to vm-b --dry-run", toVmB),
  run("bin/baton remap 203.0.113.10 --to vm-b --wait draining", /draining/),
  run("bin/baton remaps", toVmB),
  run("npm run lab -- kill agent-vm-a", /killed/),
  run("npm run lab -- down", /is removed/),
  run("ip netns list", empty),
];

const curlFloating = (path: string): string =>
  `npm run lab -- exec client1 -- curl --noproxy '*' -sSN 10.0.1.100:8080/${path}`;
const floatingAtLb1 = "npm run lab -- exec lb1 -- baton floating";

/** What the lab suggests for a pair. The output of a command in the background goes to /run/output. */
export const pairSteps: readonly Step[] = [
  run("npm run lab -- up --edge keepalived", /lab baton is up.*lab -- stop keepalived-lb1/s),
  start(curlFloating("lines")),
  retry("cat /run/output", /^lb1, line 1$/m),
  run("npm run lab -- stop keepalived-lb1", /has stopped/),
  retry(curlFloating("whoami"), /^lb2$/m),
  run("timeout 60 grep -m 2 lb1 <(tail -n 0 -f /run/output)", /^lb1, line \d+\nlb1, line \d+$/),
  retry(floatingAtLb1, /10\.0\.1\.100 +10\.0\.1\.12 +1 +10\.0\.1\.12 ok/),
  run("kill $(ip netns pids baton-client1)"),
  run(`${floatingAtLb1} wait`, /This host is free/),
  run("npm run lab -- reboot lb1", /has restarted/),
  retry(curlFloating("whoami"), /^lb1$/m),
  run("npm run lab -- down", /is removed/),
  run("ip netns list", empty),
];

/** Does what the `nats kv create` of docs/internals/shards.md does, with its arguments, through NATS's library. */
const createEpoch = blockWith("docs/internals/shards.md", "nats kv create").replace(
  "nats kv create",
  `baton lab exec nats1 -- node --input-type=module -e '
const [, bucket, key, value] = process.argv;
const connection = await (await import("nats")).connect({ servers: "10.77.0.21" });
await (await connection.jetstream().views.kv(bucket)).create(key, value);
await connection.close();'`,
);

const pingVmB = "baton lab exec vm-a -- ping -c 1 -W 1 10.77.0.12";

const [remapsPage, gradualPage, failoverPage] = [
  "docs/operations/remaps.md",
  "docs/operations/gradual.md",
  "docs/operations/failover.md",
];

export const operating: Readonly<Record<string, readonly Step[]>> = {
  "read connection events, and run the examples": [
    ...up("--instances 2 --trackers 1"),
    start("baton flows 203.0.113.10 --follow"),
    start("node examples/nats/subscriber.mjs 203.0.113.10"),
    ...listen("vm-a"),
    ...connect,
    retry("baton flows 203.0.113.10 --since 1h --peer 198.51.100.2", /opened +tcp +198\.51\.100\.2:/),
    run("baton flows --durable audit", /opened +tcp/),
    shown("docs/programs/subscribers.md", run("baton subscriptions", /^audit .* single/m)),
    run("baton subscriptions list", /^audit /m),
    run("baton subscriptions --all", /^audit /m),
    run("baton subscriptions remove audit --unowned", /Removed/),
    run("node examples/grpc-node/remap-and-owner.mjs 203.0.113.10 vm-b", /is owned by vm-a/),
    run("kill $(ip netns pids baton-client1)"),
    retry("cat /run/output", /ended at vm-a/),
    retry("cat /run/output", /closed +tcp .* kept by remap/),
    shown("docs/operations/events.md", run("baton flows 203.0.113.10 --since 2h --client 198.51.100.2")),
    shown(
      "docs/operations/events.md",
      run("baton flows --since 1h --port tcp --by client", /^198\.51\.100\.2 +\d+ +\d+ /m),
    ),
  ],
  "control the services and hosts of a lab": [
    ...up("--instances 2 --trackers 1"),
    run("npm run lab -- env", /export BATON_ENDPOINT=unix:/),
    run("npm run lab -- logs agent-vm-a", /"level"/),
    run("npm run lab -- exec vm-a -- ip address", /10\.77\.0\.11\//),
    run("npm run lab -- pause agent-vm-a"),
    exits(1, run("npm run lab -- status", /paused/)),
    run("npm run lab -- resume agent-vm-a"),
    run("npm run lab -- stop agent-vm-a", /stopped/),
    run("npm run lab -- start agent-vm-a", /has started/),
    run("npm run lab -- cut vm-a vm-b"),
    exits(1, run(pingVmB, /0 received/)),
    run("npm run lab -- heal vm-a vm-b"),
    retry(pingVmB),
    run("npm run lab -- reboot vm-a"),
    retry("npm run lab -- status"),
    run("baton lab down", /is removed/),
  ],
  "watch the demo": [shown("README.md", run("npm run demo", /^PASSED/m))],
  "compare keepalived without baton and with it": [
    run("npm run demo -- floating", /^PASSED/m),
    run("baton lab up --edge keepalived", /is up/),
    run("baton lab down", /is removed/),
  ],
  "watch a remap, a share and a failover": [
    ...up("--instances 2 --trackers 1"),
    ...["vm-a", "vm-b"].flatMap(listen),
    ...["vm-a", "vm-b"].flatMap(serveHealth),
    shown("docs/operations/fleet.md", run("baton addresses")),
    start("(baton console >/run/console 2>&1)"),
    shown("docs/operations/console.md", retry("cat /run/console", /http:/), { command: "baton console" }),
    ...connect,
    shown(remapsPage, retry("baton remap 203.0.113.10 --to vm-b --dry-run")),
    shown(remapsPage, run("baton remap 203.0.113.10 --to vm-b --wait draining")),
    shown(remapsPage, retry("baton remaps show 203.0.113.10", /by port/)),
    run("kill $(ip netns pids baton-client1)"),
    shown(remapsPage, retry("baton remaps", /completed/)),
    moveBack,
    shown(gradualPage, run("baton remap 203.0.113.10 --to vm-b --check http:8080/healthz --share 10% --wait draining")),
    shown(gradualPage, run("baton remaps share 203.0.113.10 100% --ramp 10m")),
    shown(gradualPage, retry("baton remaps show 203.0.113.10", /healthz passes.*ramp to 100%/s)),
    shown(gradualPage, run("baton remaps abort 203.0.113.10")),
    allEnded,
    shown(failoverPage, run("baton addresses set 203.0.113.10 --standby vm-a,vm-b --check http:8080/healthz")),
    run("baton lab exec vm-a -- ss -K -l sport = :8080"),
    isAt("vm-b"),
    allEnded,
    shown(failoverPage, run("baton remaps show 203.0.113.10")),
    run("baton addresses set 203.0.113.10 --no-standby"),
  ],
  "move addresses": [
    ...up("--instances 2 --trackers 1 --family dual"),
    run("baton remap --help", /--to <instance>/),
    run("baton remap 203.0.113.10 --to vm-b --dry-run", toVmB),
    isAt("vm-a"),
    run("baton remap 203.0.113.10 --to vm-b --wait completed", /completed/),
    run("baton remaps", toVmB),
    moveBack,
    run("baton remap 203.0.113.10 2001:db8:f::10 --to vm-b"),
    isAt("vm-b"),
    retry("baton addresses", /2001:db8:f::10 +vm-b/),
    run("baton addresses remove 2001:db8:f::11"),
    run("baton addresses rm 203.0.113.11"),
    exits(1, run("baton addresses | grep -F -e ::11\\  -e 113.11", empty)),
  ],
  "evacuate an instance": [
    ...up("--instances 2 --trackers 1"),
    run("baton evacuate vm-a --dry-run", /to vm-b +203\.0\.113\.10/),
    isAt("vm-a"),
    run("baton evacuate vm-a --deadline 30m --on-deadline cut --wait completed", /completed/),
    isAt("vm-b"),
    run("baton evacuations", /vm-a +completed/),
    run(`id=$(baton evacuations list --json | grep -oP '"id":"\\K[^"]+')`),
    run("baton evacuations list --open"),
    run("baton evacuations show $id", /203\.0\.113\.10 +vm-b +completed/),
    run("baton evacuations watch $id", /completed/),
    exits(3, run("baton evacuations stop $id", /no remap left to start/)),
  ],
  "move ports": [
    ...up("--instances 2 --trackers 1"),
    run("baton remap 203.0.113.10 --to vm-b --port tcp/443,udp/443"),
    retry("baton addresses", /443.*vm-b/),
  ],
  "steer from the source": [
    ...up("--instances 2 --trackers 1"),
    run("baton remap 203.0.113.10 --to vm-b --steer source --wait completed", /completed/),
    run("baton addresses", /vm-b via vm-a/),
  ],
  "end remaps early": [
    ...up("--instances 2 --trackers 1"),
    ...["vm-a", "vm-b"].flatMap(listen),
    ...connect,
    drain("vm-b"),
    run("baton remaps show $id", /draining/),
    run("baton remaps cut $id"),
    run("baton remaps watch $id", /cut/),
    ...connect,
    drain("vm-a", "--deadline 1h --on-deadline keep"),
    run("baton remaps deadline $id 1s"),
    retry("baton remaps release $id"),
    retry("baton remaps show $id --json", /"outcome":"/),
    ...connect,
    drain("vm-b"),
    run("baton remaps abort $id"),
    isAt("vm-a"),
    run("baton remaps list", /vm-b.*vm-a/),
  ],
  "check, share and end gently": [
    ...up("--instances 2 --trackers 1"),
    ...["vm-a", "vm-b"].flatMap(listen),
    ...["vm-a", "vm-b"].flatMap(serveHealth),
    run("baton remap 203.0.113.10 --to vm-b --check http:8080/healthz --ramp 10m --on-failure return --wait draining"),
    isAt("vm-b"),
    newestRemap,
    retry("baton remaps show $id", /healthz passes.*ramp to 100%/s),
    run("baton remaps abort $id --cut"),
    isAt("vm-a"),
    allEnded,
    run("baton remap 203.0.113.10 --to vm-b --share 10%"),
    newestRemap,
    retry("baton remaps share $id 50%", /50% of new connections/),
    run("baton remaps share $id 0% --ramp 1m", /ramp to 0%/),
    run("baton remaps abort $id --cut"),
    isAt("vm-a"),
    allEnded,
    ...connect,
    run("baton remap 203.0.113.10 --to vm-b --deadline 30m --on-deadline cut --cut-over 30s --close-idle 5m"),
    newestRemap,
    retry("baton remaps show $id", /by port +tcp\/80: 1/),
    run("baton remaps cut $id --port tcp/1883"),
    run("baton remaps cut $id --client 198.51.100.0/24"),
    run("baton remaps watch $id", /cut/),
  ],
  "set groups and standbys": [
    ...up("--trackers 1 --family dual"),
    run("baton addresses set 203.0.113.10 --group web"),
    run("baton addresses set 2001:db8:f::10 --group web"),
    ...["vm-a", "vm-b"].flatMap(serveHealth),
    run("baton addresses set 203.0.113.10 --standby vm-b,vm-c --check http:8080/healthz", /vm-b,vm-c/),
    run("baton instances cordon vm-c", /is cordoned/),
    run("baton lab exec vm-a -- ss -K -l sport = :8080"),
    isAt("vm-b"),
    retry("baton addresses", /2001:db8:f::10 +vm-b/),
    run("baton addresses set 203.0.113.10 --no-standby --json", /^(?!.*standbys).*"group":"web"/s),
    run("baton instances uncordon vm-c", /is uncordoned/),
    run("baton evacuate vm-c --undo", /0 addresses to bring back/),
  ],
  "take hosts out of service": [
    ...up("--trackers 1 --gateways 2"),
    run("baton lab stop agent-vm-a"),
    run("echo 'offlineHook: { command: [touch, /run/offline] }' >>/run/baton-lab/baton/config/agent-vm-a"),
    run("baton lab start agent-vm-a"),
    run("baton remap 203.0.113.10 --to vm-b --offline-source"),
    retry("test -e /run/offline"),
    retry("baton remap 203.0.113.10 --to vm-c --no-follow"),
    isAt("vm-c"),
    run("baton evacuate vm-b --to vm-c --linger 200ms --wait completed"),
    run("baton addresses", /203\.0\.113\.11 +vm-c/),
    run("baton lab kill agent-vm-b && baton lab kill gateway-gw1"),
    retry("baton instances rm vm-b"),
    run("baton instances list", /^(?!.*vm-b).*vm-c/s),
    retry("baton gateways rm gw1"),
    run("baton gateways list", /^(?!.*gw1).*gw2/s),
  ],
  "move shards": [
    ...up("--instances 2"),
    run("baton cluster members", /tracker3.*alive/),
    retry("baton status", /(^tracker\d +tracker +up .*){3}/ms),
    run("baton cluster move 7 --to tracker3 --wait"),
    run("baton cluster shards", /^ *7 +tracker3.*pinned/m),
    run("baton cluster move 7 --unpin"),
    retry("baton cluster shards", /^ *7 (?!.*pinned)/m),
    run("baton cluster move 8 --to tracker3"),
    retry("baton cluster shards", /^ *8 +tracker3.*pinned/m),
    run("baton cluster buckets 203.0.113.10 4 --wait", /4 buckets/),
  ],
  "write an epoch by hand": [
    run("export BATON_SHARDS=2"),
    ...up("--instances 2 --trackers 2"),
    run(createEpoch),
    retry("baton cluster shards", /^ *1 +tracker2.*pinned/m),
  ],
  "administer a secure lab": [
    run("npm run lab -- up --secure", /is up/),
    useLab,
    shown("docs/operations/security.md", run("baton users add alice --role operate", /identity\.json/)),
    shown("docs/operations/security.md", run("baton users list", /alice +operate/)),
    ...shipLogs,
    run("baton nodes add vm-d --role agent", /baton join /),
    run("baton nodes require-certificates", /certificate/),
    run("baton gossip rotate-key", /key/),
    run("baton nodes revoke vm-c"),
    run("baton nodes list", /vm-c.*revoked/),
    run("baton users revoke alice"),
    run("baton users", /alice.*revoked/),
    run("baton nodes rotate-authority --status", /first CA/),
  ],
};
