/** The rows of the table of drains: broken hosts that must not get the clients, and as many unusual ones that are healthy. */
import { join } from "node:path";
import type { Cause } from "../../../src/core/api/cause.ts";
import { failingClients, harmlessFailures } from "./client-situations.ts";
import type { Publisher } from "./containers.ts";
import { ControlSite } from "./control-site.ts";
import { PairSite } from "./pair-site.ts";
import type { Scene } from "./scene.ts";
import { datagramsAt, greeter, httpAt, nameServer, proxied } from "./services.ts";
import type { Broken, Healthy, Refusal } from "./situation.ts";

const mendedBy = (mend: () => Promise<unknown>): AsyncDisposable => ({
  [Symbol.asyncDispose]: async () => void (await mend()),
});

const atBothSteps = (cause: Cause, says: RegExp): Broken["refusals"] => ({
  drain: { cause, says },
  resume: { cause, says },
});

async function stopServer(scene: Scene, host: string): Promise<AsyncDisposable> {
  await scene.stopServer(host);
  return mendedBy(() => scene.startServer(host));
}

const inContainers = (publisher: Publisher) => (scene: Scene) =>
  Promise.all(scene.hosts.map((host) => scene.runContainer(host, publisher)));

function siteOf<Kind>({ site }: Scene, isKind: (site: unknown) => site is Kind): Kind {
  if (isKind(site)) return site;
  throw new TypeError("this row needs another kind of site");
}
const pairOf = (scene: Scene): PairSite => siteOf(scene, (site) => site instanceof PairSite);
const controlHostsOf = (scene: Scene): ControlSite => siteOf(scene, (site) => site instanceof ControlSite);

const unanswered: Refusal = { cause: "clients-unserved", says: /new clients of \S+ get no answer from .* at tcp\/80/ };

const dropClients: Broken["harm"] = (scene, host) =>
  scene.filter(host, "inet", "input", `ip saddr ${scene.site.clientsNetwork} ct state new tcp dport 80 drop`);

export const brokenHosts: readonly Broken[] = [
  {
    name: "a firewall that drops the clients",
    inCi: ["library", "drain"],
    isHidden: true,
    refusals: { drain: unanswered, resume: unanswered },
    harm: dropClients,
  },
  {
    name: "such a firewall, and a keepalived that advertises every 4 s",
    needs: "pair",
    inCi: undefined,
    isHidden: true,
    refusals: { resume: unanswered },
    async prepare(scene) {
      await pairOf(scene).restartKeepalived("advert_int 4");
      scene.defer(() => pairOf(scene).restartKeepalived());
    },
    harm: dropClients,
  },
  ...failingClients,
  {
    name: "a NAT rule to a container whose server does not listen yet",
    inCi: undefined,
    refusals: atBothSteps("no-server", /a test connection to tcp\/80 was refused/),
    serve: inContainers("NAT rule"),
    harm: stopServer,
  },
  {
    name: "docker-proxy before a container whose server does not listen yet",
    inCi: ["cluster", "drain"],
    refusals: atBothSteps("no-server", /a test connection to tcp\/80 was closed at once/),
    serve: inContainers("docker-proxy"),
    harm: stopServer,
  },
  {
    name: "no server at tcp/50051",
    service: httpAt(50_051),
    inCi: ["cluster", "drain"],
    refusals: atBothSteps("no-server", /listens? (there )?at tcp\/50051/),
    async harm(scene, host) {
      // Such a port counts once the holder's agent has seen connections end there, which may be one listing later.
      await scene.site.untilKnown();
      return await stopServer(scene, host);
    },
  },
  {
    name: "no server at udp/51820",
    service: datagramsAt(51_820),
    inCi: undefined,
    refusals: atBothSteps("no-server", /listens? (there )?at udp\/51820/),
    harm: stopServer,
  },
  {
    name: "a switch that drops the host's announcements",
    inCi: ["cluster", "drain"],
    isHidden: true,
    refusals: atBothSteps("clients-at-source", /new clients of \S+ still arrive at its old host/),
    harm: (scene, host) => {
      const rule = `iifname "${scene.site.switchPortOf(host)}" arp saddr ip ${scene.site.address} drop`;
      return scene.filter("switch", "bridge", "prerouting", rule);
    },
  },
  {
    name: "keepalived has not started",
    needs: "pair",
    inCi: ["pair", "resume"],
    refusals: atBothSteps("mover", /keepalived does not run/),
    async harm(scene, host) {
      await pairOf(scene).stopKeepalived(host);
      return mendedBy(async () => pairOf(scene).startKeepalived(host));
    },
  },
  {
    name: "NATS has not started",
    needs: "control",
    inCi: undefined,
    refusals: {
      drain: { cause: "majority", says: /would have no leader without vm-a, because vm-c does not work/ },
      resume: { cause: "control-service", says: /the NATS server of vm-a is not ready/ },
    },
    async harm(scene, host) {
      await controlHostsOf(scene).stopNats(host);
      return mendedBy(() => controlHostsOf(scene).cluster.restart(host, "nats"));
    },
  },
  {
    name: "another control host is drained",
    needs: "control",
    inCi: undefined,
    refusals: { drain: { cause: "majority", says: /would have no leader without vm-a, because vm-b is drained/ } },
    async harm(scene) {
      const { cluster, target } = controlHostsOf(scene);
      await cluster.done(target, ["drain", "vm-b"]);
      return mendedBy(() => cluster.done(target, ["resume", "vm-b"]));
    },
  },
];

const fromStrangers = ({ site }: Scene): string => `ip saddr != ${site.clientsNetwork} ct state new tcp dport 80`;

export const healthyHosts: readonly Healthy[] = [
  { name: "no clients", inCi: "library", isIdle: true, says: /No new client has come/ },
  { name: "only UDP", service: datagramsAt(5_060), inCi: "pair" },
  {
    name: "firewalls that admit only the clients' network, while a stranger knocks",
    inCi: "cluster",
    async prepare(scene) {
      for (const host of scene.hosts) await scene.filter(host, "inet", "input", `${fromStrangers(scene)} drop`);
      await scene.visit(scene.site.stranger);
    },
  },
  {
    name: "a firewall that resets the target's connections to itself",
    inCi: undefined,
    prepare: (scene) =>
      scene.filter(scene.site.target, "inet", "input", `${fromStrangers(scene)} reject with tcp reset`),
  },
  {
    name: "a port scan",
    inCi: "pair",
    prepare: (scene) => {
      const { stranger, address } = scene.site;
      return scene.keepRunning(stranger, [process.execPath, join(import.meta.dirname, "scan.script.ts"), address]);
    },
  },
  ...harmlessFailures,
  { name: "a server that greets and closes", service: greeter, inCi: undefined },
  { name: "HAProxy that expects the PROXY protocol", service: proxied, inCi: undefined },
  { name: "a name server that binds each address when its host gets it", service: nameServer, inCi: undefined },
  {
    name: "containers, behind a NAT rule at the source and docker-proxy at the target",
    inCi: undefined,
    serve: (scene) =>
      Promise.all([
        scene.runContainer(scene.site.source, "NAT rule"),
        scene.runContainer(scene.site.target, "docker-proxy"),
      ]),
  },
  {
    name: "sockets without clients that only the source has",
    inCi: undefined,
    async prepare({ site }) {
      await site.serve(site.source, httpAt(41_234));
      await site.serve(site.source, datagramsAt(45_678), "0.0.0.0");
    },
  },
];
