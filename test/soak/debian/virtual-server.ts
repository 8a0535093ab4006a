/** Moves the address from lb1, whose IPVS routes UDP directly to a real server, to lb2, which has a plain server. */
import { expect } from "vitest";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { until } from "../../system/lab-fixture.ts";
import type { FloatingPair } from "./floating-pair.ts";
import { stepMs } from "./machine.ts";

const config = "/etc/keepalived/keepalived.conf";
const flows = 9;
const answersPerFlow = 100;

/** Afterwards lb1 holds the address again, without the virtual server. */
export async function moveVirtualServer(pair: FloatingPair): Promise<void> {
  const { lan, machine } = pair;
  await startServers(pair);
  expect(await serversInMove(pair)).toEqual({ real: flows });
  // The holder can't tell these flows from new ones, which wait only 0.1 s for a peer.
  await machine.run("tc qdisc add dev eth0 root netem delay 200ms");
  expect(await serversInMove(pair)).toEqual({ "real, lb2": flows });
  await machine.run(`tc qdisc del dev eth0 root; sed -i '/^virtual_server/,$d' ${config}; systemctl reload keepalived`);
  await lan.kill("plain", "SIGTERM");
}

async function startServers({ lan, machine }: FloatingPair): Promise<void> {
  const real = lan.at(1, 60);
  lan.add("real");
  lan.wire("switch", "to-real", "real", real, lan.own("router"));
  lan.sh("switch", "ip link set to-real master br0");
  lan.sh("real", "sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2");
  lan.sh("real", `ip address add ${lan.address} dev lo`);
  await lan.serve("real", { bound: true });
  // The test server would need HAProxy's port, too.
  const plain = `const socket = dgram.createSocket("udp4", (text, from) => socket.send("lb2 " + text, from.port, from.address));
socket.bind(${ports.datagrams}, "${lan.address}", () => console.log("ready"));`;
  lan.sh("lb2", "sysctl -qw net.ipv4.ip_nonlocal_bind=1");
  lan.start("plain", "lb2", process.execPath, "-e", plain);
  await until("the plain server", stepMs, () => lan.log("plain").includes("ready"));
  await machine.run(`modprobe ip_vs
cat >>${config} <<END
virtual_server ${lan.address} ${ports.datagrams} {
  lb_algo rr
  lb_kind DR
  protocol UDP
  real_server ${real} ${ports.datagrams} {
  }
}
END
systemctl reload keepalived
until nft list chains | grep -q ipvs_datagrams; do sleep 1; done`);
}

/** Counts the flows by the servers that answer them before and after a move. */
async function serversInMove(pair: FloatingPair): Promise<Readonly<Record<string, number>>> {
  await using client = pair.lan.client("far");
  const answers = async (): Promise<number> => {
    const { sent, lostAtMs } = await client.collect("flows", { end: false });
    return sent - lostAtMs.length;
  };
  const untilAnswered = async (): Promise<void> => {
    const wanted = (await answers()) + flows * answersPerFlow;
    await until("answers in the flows", stepMs / 10, async () => (await answers()) >= wanted);
  };
  await client.datagrams({ group: "flows", to: pair.lan.address, count: flows, intervalMs: 20 });
  await untilAnswered();
  await moveByReload(pair, "lb2");
  await untilAnswered();
  const { servers } = await client.collect("flows", { end: true });
  await moveByReload(pair, "lb1");
  return servers;
}

async function moveByReload(pair: FloatingPair, to: "lb1" | "lb2"): Promise<void> {
  const priority = to === "lb1" ? 150 : 50;
  await pair.machine.run(`sed -i 's/priority .*/priority ${priority}/' ${config}; systemctl reload keepalived`);
  await pair.untilHeldBy(to);
}
