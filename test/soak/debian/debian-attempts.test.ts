/** The counts of new connections on Debian's own kernel, read by the code of the Debian package. */
import { execFile } from "node:child_process";
import { expect, it, onTestFinished } from "vitest";
import {
  clients,
  expectedReading,
  reader,
  readingsIn,
  rulesFor,
  servers,
} from "../../system/kernel/attempt-traffic.ts";
import { FloatingPair } from "./floating-pair.ts";
import { stepMs } from "./machine.ts";
import { systemUnderTest } from "./system.ts";

const node = "/usr/lib/baton/node/bin/node";

it("Debian's kernel counts answered attempts once, and tells the failed ones apart (V30)", {
  timeout: 8 * stepMs,
}, async () => {
  await using pair = await FloatingPair.start(await systemUnderTest(), 4, async () => undefined);
  const { lan, machine } = pair;
  const address = lan.own("lb1");
  const files = {
    "rules.nft": `flush ruleset\n${rulesFor(address)}`,
    "servers.cjs": `const net = require("node:net"), dgram = require("node:dgram");${servers(4)}`,
    "reader.mjs": reader(4, address, (path) => `/usr/lib/baton/dist/${path}.js`),
  };
  for (const [name, text] of Object.entries(files)) await machine.run(`cat >/root/${name} <<'END'\n${text}\nEND`);
  await machine.run(`nft -f /root/rules.nft
systemd-run ${node} /root/servers.cjs
systemd-run -p StandardOutput=file:/root/readings ${node} /root/reader.mjs
until [ -s /root/readings ] && ss -Hltn sport = 7 | grep -q .; do sleep 1; done`);
  const [program = "", ...args] = [...lan.inside("near"), process.execPath, "-e", clients(4, address)];
  const sender = execFile(program, args, () => undefined);
  onTestFinished(() => void sender.kill("SIGKILL"));
  await expect
    .poll(async () => readingsIn(await machine.run("tail -n 40 /root/readings")), {
      timeout: stepMs / 6,
      interval: 2_000,
    })
    .toContainEqual(expectedReading(lan.own("near")));
  sender.kill("SIGKILL");
  await machine.run("(echo flush ruleset; nft list ruleset) | nft -f -");
});
