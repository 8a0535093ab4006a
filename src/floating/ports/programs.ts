/** The programs whose old and new clients may talk to different hosts during a drain. Pure. */

interface ProgramKind {
  readonly name: string;
  /** The programs' names as in /proc/PID/comm, which has at most 15 characters. */
  readonly programs: readonly string[];
  /** On a host with one of these databases, the program probably leads to the local one, which may be the old primary. */
  readonly unlessBeside?: readonly string[];
  /** UDP ports at which these programs offer another service. */
  readonly exceptUdp?: readonly number[];
}

const dhcpAndTftpPorts = [67, 69, 547, 4011];

const kinds: readonly ProgramKind[] = [
  { name: "proxy", programs: ["haproxy", "envoy", "traefik", "squid", "tinyproxy", "pound", "sniproxy", "sslh"] },
  { name: "proxy", programs: ["varnishd", "cache-main", "traffic_server", "[TS_MAIN]"] },
  { name: "TLS proxy", programs: ["stunnel", "stunnel4", "hitch"] },
  { name: "web server", programs: ["nginx", "openresty", "angie", "apache2", "httpd", "caddy", "lighttpd", "h2o"] },
  { name: "DNS server", programs: ["named", "unbound", "nsd", "nsd: xfrd", "knotd", "kresd", "coredns"] },
  { name: "DNS server", programs: ["pdns_server", "pdns_recursor", "dnsdist", "dnscrypt-proxy", "blocky"] },
  { name: "DNS server", programs: ["dnsmasq", "pihole-FTL", "AdGuardHome"], exceptUdp: dhcpAndTftpPorts },
  { name: "SSH server", programs: ["sshd", "dropbear"] },
  { name: "pooler", programs: ["pgbouncer", "pgpool", "odyssey", "pgcat"], unlessBeside: ["PostgreSQL"] },
  { name: "pooler", programs: ["proxysql", "maxscale", "mysqlrouter"], unlessBeside: ["MySQL", "MariaDB"] },
  { name: "load balancer", programs: ["IPVS"] },
];

export interface Judgement {
  readonly isSafe: boolean;
  readonly reason: string;
}

export const isKnownProgram = (program: string): boolean => kinds.some(({ programs }) => programs.includes(program));

/**
 * @param program undefined for a socket of the kernel, and for NAT to another machine
 * @param databases the names of the databases that run on this host
 */
export function judgeProgram(
  program: string | undefined,
  { protocol, port }: { readonly protocol: string; readonly port: number },
  databases: readonly string[],
): Judgement {
  const kind = kinds.find(({ programs }) => program !== undefined && programs.includes(program));
  if (kind === undefined || (protocol === "udp" && kind.exceptUdp?.includes(port)))
    return { isSafe: false, reason: "not known to be safe" };
  const database = kind.unlessBeside?.find((name) => databases.includes(name));
  if (database !== undefined) return { isSafe: false, reason: `${kind.name} beside ${database}` };
  return { isSafe: true, reason: kind.name };
}
