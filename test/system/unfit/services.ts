/** The servers of the table of drains. Each answers with the name of its host. */
import { join } from "node:path";
import type { ClientKind } from "./client.script.ts";
import { dns, type Service } from "./site.ts";

/** A further argument makes the client ask again and again. */
function clientOf(kind: ClientKind, port: number): Pick<Service, "port" | "client"> {
  const script = join(import.meta.dirname, "client.script.ts");
  return { port, client: (address) => [process.execPath, script, kind, address, `${port}`] };
}

const evaluated = (script: string): string[] => [process.execPath, "-e", script];

export const httpAt = (port: number): Service => ({
  ...clientOf("http", port),
  server: (name) => evaluated(`http.createServer((_, answer) => answer.end("${name}")).listen(${port}, "0.0.0.0")`),
});

export const http: Service = httpAt(80);

/** Its socket names the address, so that the answers come from there. */
export const datagramsAt = (port: number): Service => ({
  ...clientOf("datagram", port),
  protocol: "udp",
  server: (name, address) =>
    evaluated(`fs.writeFileSync("/proc/sys/net/ipv4/ip_nonlocal_bind", "1");
      const socket = dgram.createSocket("udp4", (_, from) => socket.send("${name}", from.port, from.address));
      socket.bind(${port}, "${address}", () => fs.writeFileSync("/proc/sys/net/ipv4/ip_nonlocal_bind", "0"))`),
});

/** Its socket names no address, so the kernel chooses the source of the answers. */
export const datagramsFromHostAt = (port: number): Service => ({
  ...datagramsAt(port),
  server: (name) => datagramsAt(port).server(name, "0.0.0.0"),
});

/** As HAProxy without a backend. It leaves other connections open, so a test connection passes. */
export const closingProxy: Service = {
  ...http,
  server: (_, address) =>
    evaluated(`net.createServer((socket) => socket.on("error", () => {}).localAddress === "${address}" && socket.destroy())
      .listen(80, "0.0.0.0")`),
};

/** As a daytime server does. */
export const greeter: Service = {
  ...clientOf("greeting", 13),
  server: (name) => evaluated(`net.createServer((socket) => socket.on("error", () => {}).end("${name}")).listen(13)`),
};

/** HAProxy behind another load balancer. It closes a connection that does not begin with the PROXY header. */
export const proxied: Service = {
  ...clientOf("proxy", 80),
  server(name) {
    const configuration = `global
      maxconn 100
    frontend web
      mode http
      timeout client 50s
      bind :80 accept-proxy
      http-request return status 200 content-type text/plain string ${name}`;
    return ["bash", "-c", 'exec haproxy -db -f /dev/stdin <<<"$0"', configuration];
  },
};

/** dnsmasq with `--bind-dynamic`. Like BIND, it opens a socket for each address that its host gets. */
export const nameServer: Service = { ...clientOf("dns", dns.port), server: (name) => dns.server(name, "") };
