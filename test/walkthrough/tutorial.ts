/** The walkthrough of docs/tutorial.md: the commands of the page in their order, and nothing else. */
import { blockWith } from "./quotes.ts";
import { empty, exits, retry, run, type Step } from "./step.ts";

const ask = "baton lab exec client1 -- curl -sS 203.0.113.10";
const writeServer = /^echo '[^']+'.*/m.exec(blockWith("docs/tutorial.md", "createServer"))?.[0] ?? "";

export const tutorial: readonly Step[] = [
  run("npm run lab -- up --instances 2 --trackers 1", /lab baton is up/),
  run('export PATH="$PWD/bin:$PATH"', empty),
  run('eval "$(baton lab env)"', empty),
  run("baton addresses", /203\.0\.113\.10 +vm-a/),

  run("dir=$(mktemp -d)", empty),
  run('start() { baton lab exec "$@" </dev/null >>$dir/log 2>&1 & }', empty),
  run(writeServer, empty),
  run('start vm-a -- node $dir/server.cjs "version 1 on vm-a"; server=$!'),
  retry(ask, /^version 1 on vm-a$/),

  run("start client1 -- curl -sSN 203.0.113.10/stream -o $dir/download; download=$!"),
  retry("baton flows 203.0.113.10", /^tcp +198\.51\.100\.2 +\d+ +80 +vm-a +open /m),

  run('start vm-b -- node $dir/server.cjs "version 2 on vm-b"'),
  retry("baton lab exec vm-b -- curl -sS localhost", /^version 2 on vm-b$/),

  run("baton remap 203.0.113.10 --to vm-b --wait draining", /draining, 1 of 1 open/),
  run(ask, /^version 2 on vm-b$/),
  exits(124, run("timeout 3 tail -n 0 -f $dir/download", /^version 1 on vm-a, line \d+$/m)),

  run("kill $download", empty),
  retry("baton remaps", /vm-a → vm-b +completed/),

  exits(130, run("kill $server; wait $server")),
  run('start vm-a -- node $dir/server.cjs "version 2 on vm-a"'),
  retry("baton lab exec vm-a -- curl -sS localhost", /^version 2 on vm-a$/),
  run("baton remap 203.0.113.10 --to vm-a --wait completed", /completed/),
  run(ask, /^version 2 on vm-a$/),

  run("rm -r $dir", empty),
  run("baton lab down", /lab baton is removed/),
];
