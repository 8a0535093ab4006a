/**
 * A LAN in namespaces: hosts with baton's agent for floating addresses, the client `near`, and a router with the client `far`
 * behind it. The hosts have a strict reverse-path filter.
 */

import { writeFileSync } from "node:fs";
import { vrrpInstance } from "../../support/keepalived.ts";
import { Site } from "./site.ts";

export class Lan extends Site {
  constructor(family: 4 | 6, hosts: readonly string[] = ["lb1", "lb2"]) {
    super(family, hosts, ["switch", "router", "near", "far"]);
    const lan = this.machine("switch").lan("br0");
    for (const name of ["router", "near", ...hosts]) {
      this.machine(name).join(lan, `to-${name}`);
      this.sh(name, `ip address add ${this.own(name)}/${this.prefixLength} dev eth0`);
      if (name !== "router") this.sh(name, `ip route add default via ${this.own("router")}`);
    }
    this.behind("router", "far", 2);
    for (const host of hosts) this.sh(host, "sysctl -qw net.ipv4.conf.all.rp_filter=1");
  }

  own(name: string): string {
    return this.at(1, { router: 1, near: 50 }[name] ?? 11 + this.hosts.indexOf(name));
  }

  /** An ordinary configuration. The track script fails while the file {@link sickFile} exists. */
  configureKeepalived(host: string, priority: number, more = ""): void {
    const text = `global_defs {
  script_user root
}
vrrp_script healthy {
  script "/usr/bin/test ! -e ${this.sickFile(host)}"
  interval 1
  timeout 10
}
${vrrpInstance({ priority, addresses: [`${this.address}/${this.prefixLength}`], check: "healthy", more })}
`;
    writeFileSync(`${this.directory(host)}.conf`, text);
  }

  startKeepalived(host: string, priority: number, more = ""): void {
    this.configureKeepalived(host, priority, more);
    const base = this.directory(host);
    const files = ["-f", `${base}.conf`, "-p", `${base}.pid`, "-r", `${base}.vrrp`];
    this.start(`keepalived-${host}`, host, "keepalived", "-nlP", ...files);
  }

  sickFile(host: string): string {
    return `${this.directory(host)}.sick`;
  }

  /** Moves the address as an operator would with `ip`. `deaf`: neighbours that miss the announcement. */
  move(to: string, deaf: readonly string[] = []): void {
    const address = `${this.address}/${this.family === 4 ? 32 : 128} dev eth0`;
    // A real neighbour would correct its entry when the new holder asks for it. These entries are permanent.
    for (const name of deaf) this.sh(to, `ping -qc1 -I ${this.own(to)} ${this.own(name)}`);
    const others = this.hosts.filter((host) => host !== to && this.holds(host));
    if (!this.holds(to)) this.sh(to, `ip address add ${address}`);
    for (const host of others) this.sh(host, `ip address del ${address}`);
    for (const name of ["near", "router", ...this.hosts]) if (!deaf.includes(name)) this.point(name, to);
  }

  /** Sets a neighbour's entry for the address, as an announcement does. */
  point(neighbour: string, host: string): void {
    const linkAddress = this.sh(host, "cat /sys/class/net/eth0/address").trim();
    this.sh(neighbour, `ip neighbour replace ${this.address} lladdr ${linkAddress} dev eth0 nud permanent`);
  }
}
