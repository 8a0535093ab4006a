/** The walkthroughs of the tutorials: the commands of each page in their order, and nothing else. */
import { blockWith } from "./quotes.ts";
import { empty, exits, retry, run, type Step, shown } from "./step.ts";

const prepareShell = run(`export PATH="$PWD/bin:$PATH" no_proxy='*'`, empty);
const makeDirectory = run("dir=$(mktemp -d)", empty);
const downloadGets = (line: RegExp): Step => exits(124, retry("timeout 3 tail -n 0 -f $dir/download", line));
const cleanUp = run("rm -r $dir; baton lab down", /lab baton is removed/);

const [pairPage, clusterPage] = ["docs/tutorials/pair.md", "docs/tutorials/cluster.md"];
const askPair = "baton lab exec client1 -- curl -sS 10.0.1.100:8080/whoami";

const pair: readonly Step[] = [
  run("npm run lab -- up --edge keepalived", /lab baton is up/),
  prepareShell,
  makeDirectory,
  run("baton lab exec lb1 -- baton floating init --include tcp/8080 --yes", /^tcp\/8080 +node +yes/m),
  run("baton lab exec lb2 -- baton floating init --include tcp/8080 --yes", /^tcp\/8080 +node +yes/m),

  run("baton lab exec client1 -- curl -sSN 10.0.1.100:8080/lines </dev/null >$dir/download & download=$!"),
  shown(pairPage, retry("baton lab exec lb1 -- baton floating", /^10\.0\.1\.100 +this host +1 +10\.0\.1\.12 ok$/m)),

  run("baton lab exec lb1 -- baton drain </dev/null >$dir/drain 2>&1 & drain=$!"),
  shown(pairPage, retry(askPair, /^lb2$/)),
  shown(pairPage, downloadGets(/^lb1, line \d+$/m)),

  run("kill $download; wait $drain"),
  shown(pairPage, run("cat $dir/drain", /^This host is free\.$/m)),

  run("baton lab exec lb1 -- baton resume", /^10\.0\.1\.100 is at this host\.$.*in service again/ms),
  shown(pairPage, retry(askPair, /^lb1$/), { nth: 2 }),
  cleanUp,
];

const askCluster = "baton lab exec client1 -- curl -sS 10.77.0.100";
const writeServer = /^echo '[^']+'.*/m.exec(blockWith(clusterPage, "createServer"))?.[0] ?? "";

const cluster: readonly Step[] = [
  run("npm run lab -- up --edge lan --instances 2 --trackers 1", /lab baton is up/),
  prepareShell,
  run('eval "$(baton lab env)"', empty),
  shown(clusterPage, run("baton addresses", /10\.77\.0\.100 +lan +vm-a/)),

  makeDirectory,
  run('start() { baton lab exec "$@" </dev/null >>$dir/log 2>&1 & }', empty),
  run(writeServer, empty),
  run('start vm-a -- node $dir/server.cjs "version 1"'),
  shown(clusterPage, retry(askCluster, /^version 1$/)),

  run("start client1 -- curl -sSN 10.77.0.100/stream -o $dir/download; download=$!"),
  shown(clusterPage, retry("baton flows 10.77.0.100", /^tcp +\S+ +\d+ +80 +vm-a +open /m)),

  run('start vm-b -- node $dir/server.cjs "version 2"'),
  shown(clusterPage, retry("baton lab exec vm-b -- curl -sS localhost", /^version 2$/)),
  run("baton drain vm-a </dev/null >$dir/drain 2>&1 & drain=$!"),
  shown(clusterPage, retry(askCluster, /^version 2$/), { nth: 2 }),
  shown(clusterPage, downloadGets(/^version 1$/m)),

  run("kill $download; wait $drain"),
  shown("README.md", shown(clusterPage, run("cat $dir/drain", /^vm-a is free\.$/m)), { command: "baton drain vm-a" }),

  run("baton resume vm-a", /in service again/),
  shown(clusterPage, retry(askCluster, /^version 1$/), { nth: 3 }),
  cleanUp,
];

export const tutorials: Readonly<Record<string, readonly Step[]>> = {
  [pairPage]: pair,
  [clusterPage]: cluster,
};
