/** A container is a namespace behind its host. A NAT rule or Docker's proxy publishes the port of its server. */
import { type Host, Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";
import { http } from "./services.ts";
import { type Site, withinMs } from "./site.ts";

const { port } = http;
const inner = "172.17.0.2";
const outer = "172.17.0.1";
let containers = 0;

export type Publisher = "NAT rule" | "docker-proxy";

export class Container {
  readonly #namespace: Host;
  readonly #host: string;

  private constructor(namespace: Host, host: string) {
    this.#namespace = namespace;
    this.#host = host;
  }

  /** Its server listens. `undo` removes it. */
  static async run(site: Site, host: string, publisher: Publisher, undo: AsyncDisposableStack): Promise<Container> {
    const namespace = undo.use(new Topology(`box${containers++}`)).host(host);
    const cable = `ip link add box up type veth peer name eth0 netns ${namespace.name}`;
    await site.change(host, `${cable}; ip address add ${outer}/24 dev box`, "ip link del box", undo);
    namespace.sh(`ip address add ${inner}/24 dev eth0; ip link set eth0 up; ip route add default via ${outer}`);
    if (publisher === "NAT rule") {
      const rule = `fib daddr type local tcp dport ${port} dnat to ${inner}`;
      const table = `table ip box { chain published { type nat hook prerouting priority dstnat; ${rule}; }; }`;
      const forward = "sysctl -qw net.ipv4.ip_forward";
      await site.change(host, `${forward}=1; nft '${table}'`, `${forward}=0; nft delete table ip box`, undo);
    } else {
      // The proxy reports its start at descriptor 3.
      const proxy = `exec docker-proxy -proto tcp -host-ip 0.0.0.0 -host-port ${port} -container-ip ${inner} -container-port ${port} 3>/dev/null`;
      await site.serve(host, { ...http, server: () => ["sh", "-c", proxy] });
    }
    const container = new Container(namespace, host);
    await container.startServer();
    return container;
  }

  async startServer(): Promise<void> {
    this.#namespace.start("server", http.server(this.#host, ""));
    await until("a server in the container", withinMs, () => this.#namespace.sh(`ss -Hltn sport = ${port}`) !== "");
  }

  stopServer(): Promise<void> {
    return this.#namespace.kill("server", "SIGKILL");
  }
}
