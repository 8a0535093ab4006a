/** The rows of the table of drains that only the counts of new connections can tell apart (SPEC V30). */
import { Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";
import type { Scene } from "./scene.ts";
import { closingProxy, datagramsAt, datagramsFromHostAt, greeter, http } from "./services.ts";
import { type Service, withinMs } from "./site.ts";
import type { Broken, Healthy, Refusal } from "./situation.ts";

const visitors = "ip saddr 10.9.0.0/16 ct state new tcp dport 80";
const confirmed = /has answered [\d,]+ of [\d,]+ new connections to \S+\.(?! Th)/;

function atBothSteps(says: RegExp): Broken["refusals"] {
  const refusal: Refusal = { cause: "clients-unserved", says };
  return { drain: refusal, resume: refusal };
}

const replaceServer =
  (wrong: Service): Broken["harm"] =>
  async (scene, host) => {
    await scene.stopServer(host);
    await scene.site.serve(host, wrong, scene.site.address);
    return {
      async [Symbol.asyncDispose]() {
        await scene.stopServer(host);
        await scene.startServer(host);
      },
    };
  };

const failsVisitors = /get no answer from .* at tcp\/80 \(\d+ of \d+ new connections, most from 10\.9\./;

export const failingClients: readonly Broken[] = [
  {
    name: "a proxy without a backend, which closes every client's connection",
    inCi: ["cluster", "drain"],
    isHidden: true,
    refusals: atBothSteps(/refuses new clients of \S+ at tcp\/80 \(\d+ of \d+ new connections, from /),
    harm: replaceServer(closingProxy),
  },
  {
    name: "a firewall that admits a monitor, and drops the visitors",
    inCi: ["pair", "drain"],
    isHidden: true,
    refusals: atBothSteps(failsVisitors),
    prepare: (scene) => scene.sendVisitors(),
    harm: (scene, host) => scene.filter(host, "inet", "input", `${visitors} drop`),
  },
  {
    name: "a firewall that rejects the visitors with ICMP",
    inCi: undefined,
    isHidden: true,
    refusals: atBothSteps(failsVisitors),
    prepare: (scene) => scene.sendVisitors(),
    harm: (scene, host) => scene.filter(host, "inet", "input", `${visitors} reject with icmpx admin-prohibited`),
  },
  {
    // A cluster corrects the address of such an answer.
    name: "a UDP server that answers from the host's own address",
    needs: "pair",
    service: datagramsAt(5_060),
    inCi: undefined,
    isHidden: true,
    refusals: { drain: { cause: "clients-unserved", says: /get no answer from .* at udp\/5060 \(/ } },
    harm: replaceServer(datagramsFromHostAt(5_060)),
  },
];

/** Keeps the drain going until the sender has failed so often after the move. */
function holdUntilFailures(scene: Scene, start: () => Promise<readonly string[]>, count: number): Promise<void> {
  return scene.holdDrain(async () => {
    const lines = await start();
    const failures = (): number => lines.filter((line) => line.startsWith("failed")).length;
    const before = failures();
    await until("the sender's failures", withinMs, () => failures() >= before + count);
  });
}

export const harmlessFailures: readonly Healthy[] = [
  {
    name: "a container of the source that is a client",
    inCi: undefined,
    says: confirmed,
    async prepare(scene) {
      const { site } = scene;
      const undo = scene.use(new AsyncDisposableStack());
      const container = undo.use(new Topology("boxed")).host("client");
      const cable = `ip link add box up type veth peer name eth0 netns ${container.name}`;
      await site.change(site.source, `${cable}; ip address add 172.17.0.1/24 dev box`, "ip link del box", undo);
      container.sh("ip address add 172.17.0.2/24 dev eth0; ip link set eth0 up; ip route add default via 172.17.0.1");
      const table =
        "table ip box { chain out { type nat hook postrouting priority srcnat; ip saddr 172.17.0.2 masquerade; }; }";
      const forward = "sysctl -qw net.ipv4.ip_forward";
      await site.change(site.source, `${forward}=1; nft '${table}'`, `${forward}=0; nft delete table ip box`, undo);
      container.start("client", [...http.client(site.address), "250"]);
      await until("the container's first answer", withinMs, () => container.log("client").includes(site.source));
    },
  },
  {
    name: "a password guesser whom only the target has banned",
    inCi: undefined,
    says: /Warning: at tcp\/13 of \S+, \S+ has failed \d+ of \d+ new connections?, from /,
    async prepare(scene) {
      const { site } = scene;
      await Promise.all(scene.hosts.map((host) => site.serve(host, greeter)));
      await scene.filter(site.target, "inet", "input", "iif != lo tcp dport 13 reject with tcp reset");
      await scene.sendVisitors();
      const guesses = await scene.keepRunning(site.stranger, [...greeter.client(site.address), "500"]);
      await holdUntilFailures(scene, async () => guesses, 8);
    },
  },
  {
    name: "a scan from many addresses that begins in the drain, and that both firewalls drop",
    inCi: undefined,
    async prepare(scene) {
      for (const host of scene.hosts) await scene.filter(host, "inet", "input", `${visitors} drop`);
      await holdUntilFailures(scene, () => scene.sendVisitors(), 20);
    },
  },
  {
    name: "a rate limit on both hosts, which turns away half of an office's connections",
    inCi: undefined,
    async prepare(scene) {
      const { site } = scene;
      const limit = `iif != lo ip saddr != ${site.clientsNetwork} ct state new tcp dport 80 limit rate over 10/second`;
      for (const host of scene.hosts) await scene.filter(host, "inet", "input", `${limit} reject with tcp reset`);
      const requests = await scene.keepRunning(site.stranger, [...http.client(site.address), "50"]);
      await holdUntilFailures(scene, async () => requests, 50);
    },
  },
];
