/** The traits that add a kind of server for which `baton floating init` must decide. Pure. */
import { ports } from "./layout.ts";
import type { Machine, Place, Server, Trait } from "./trait.ts";

export function serverAt(place: Place, machine: Machine, address: string, name: string = machine): Server {
  return { machine, port: ports.behind, command: place.server(name, address, ports.behind) };
}
export const backServer = (place: Place): Server => serverAt(place, "back", place.at("inner", "neighbour"));

/** HAProxy before the server on the inner network. `settings` begins with that server's options. */
export function haproxy(settings: (place: Place) => string, boot?: (place: Place) => string): Trait {
  return {
    group: "forwarding",
    boot: (place) => `${boot?.(place) ?? ""}
cat >${place.file("haproxy.cfg")} <<END
global
  maxconn 100
  nbthread 1
listen application
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  bind :::${ports.proxy} v6only
  bind 0.0.0.0:${ports.proxy}
  server back ${place.at("inner", "neighbour")}:${ports.behind} ${settings(place)}
END`,
    servers: ({ host, file }) => [
      { machine: host, port: ports.proxy, command: `haproxy -db -f ${file("haproxy.cfg")}` },
    ],
    otherServers: (place) => [backServer(place)],
  };
}

/** The common server under the names of other programs. */
const standIns =
  (programs: Readonly<Record<string, number>>) =>
  ({ host, address, server }: Place): Server[] =>
    Object.entries(programs).map(([program, port]) => ({
      machine: host,
      port,
      command: `${server(host, address, port)} ${program}`,
    }));

const withLocalState = (programs: Readonly<Record<string, number>>): Trait => ({
  group: "state",
  needsInit: true,
  servers: standIns(programs),
  clients: () => [{ name: "subscribers", kind: "subscriber", port: ports.stateful, mayLetGo: true }],
});

const proxied = { name: "proxied", kind: "tcp", port: ports.proxy } as const;

export const serverTraits: Readonly<
  Record<"proxy" | "streams" | "queue" | "error-pages" | "dns" | "broker" | "pooler", Trait>
> = {
  proxy: { ...haproxy(() => ""), clients: () => [proxied] },
  // Watches, downloads and tunnels. Their clients send no data, so a hung server leaves none unread.
  streams: {
    ...haproxy(() => ""),
    hides: "server-hangs",
    clients: () => [{ ...proxied, name: "streams", kind: "stream" }],
  },
  queue: {
    ...haproxy(() => "maxconn 1\n  timeout queue 1h"),
    clients: () => [{ ...proxied, name: "queued", kind: "queued" }],
  },
  "error-pages": {
    ...haproxy(
      ({ host }) => `check inter 500 fall 2 rise 1
  mode http
  http-request return status 503 if { nbsrv(application) eq 0 }
  http-request return status 200 hdr served-by ${host}`,
    ),
    hides: "backend-fails",
    vrrp: () => "track_interface {\neth1\n}",
    clients: () => [{ ...proxied, name: "pages", kind: "http" }],
  },
  dns: {
    group: "names",
    servers: standIns({ dnsmasq: ports.dns }),
    clients: () => [
      { name: "queries", kind: "new-udp", port: ports.dns },
      { name: "dns over tcp", kind: "tcp", port: ports.dns },
    ],
  },
  broker: withLocalState({ mosquitto: ports.stateful }),
  pooler: withLocalState({ postgres: ports.postgres, pgbouncer: ports.stateful }),
};
