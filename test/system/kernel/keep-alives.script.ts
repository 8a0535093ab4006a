/** Sends keep-alive packets on idle connections of the loopback device, and counts the probes before each pause. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { sendKeepAlivesOf } from "../../../src/host/connections/keep-alives.ts";
import { listTcpSockets, openSockDiag } from "../../../src/host/kernel/sockets/sock-diag.ts";
import { type Clock, systemClock } from "../../../src/runtime/clock.ts";

const [count = 0, addresses = 1] = process.argv.slice(2).map(Number);
const own = "10.0.0.1" as IpAddress;
const owns = [own, ...Array.from({ length: addresses - 1 }, (_, index) => `10.0.0.${index + 3}` as IpAddress)] as const;
const nft = (commands: string): string => execFileSync("nft", [commands], { encoding: "utf8" });
execFileSync("ip", ["address", "add", `${own}/24`, "dev", "lo"]);
await once(createServer().listen(7000), "listening");
for (let made = 0; made < count; made++)
  await once(connect({ host: owns[made % addresses] ?? own, port: 7000, localAddress: "10.0.0.2" }), "connect");
nft(
  "table ip t { chain c { type filter hook output priority 0; ip daddr 127.0.0.1 counter; ip saddr 10.0.0.2 counter; tcp flags rst counter; }; }",
);
const counted = (): number[] =>
  [...nft("list table ip t").matchAll(/packets (\d+)/g)].map(([, packets]) => Number(packets));

const pauses: { probes: number | undefined; ms: number }[] = [];
const clock: Clock = {
  ...systemClock,
  sleep(ms, signal) {
    pauses.push({ probes: counted()[0], ms });
    return systemClock.sleep(ms, signal);
  },
};
const diag = openSockDiag();
const open = owns.map((localAddress) => [localAddress, listTcpSockets(diag, { localAddress })] as const);
const gone = listTcpSockets(diag, { localAddress: own })
  .slice(0, 1)
  .map((socket) => ({ ...socket, remotePort: 9 }));
await sendKeepAlivesOf(
  4,
  [...open, [own, gone] as const].map(([address, sockets]) => [address, { sockets, translated: [] }] as const),
  { clock, signal: new AbortController().signal },
);
const [, answers, resets] = counted();
process.stdout.write(JSON.stringify({ pauses, answers, resets, tables: nft("list tables") }), () => process.exit(0));
