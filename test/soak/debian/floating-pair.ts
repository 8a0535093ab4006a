/** A pair with keepalived. lb1 is a virtual machine and has the higher priority. lb2 and the clients are namespaces of this machine. */

import { expect, vi } from "vitest";
import { vrrpInstance } from "../../support/keepalived.ts";
import { Lan } from "../../system/floating/lan.ts";
import { until } from "../../system/lab-fixture.ts";
import type { Step } from "../../walkthrough/step.ts";
import { Machine, stepMs } from "./machine.ts";

const cable = { port: "to-lb1", linkAddress: "02:00:00:00:01:11" };

/** Starts the servers of both hosts. */
export type Application = (pair: FloatingPair) => Promise<void>;

const testServers: Application = async (pair) => {
  await pair.machine.run("systemctl enable --now server");
  await pair.lan.serve("lb2", { bound: true });
  await pair.untilServing();
};

export class FloatingPair implements AsyncDisposable {
  readonly lan: Lan;
  readonly machine: Machine;

  private constructor(lan: Lan, machine: Machine) {
    this.lan = lan;
    this.machine = machine;
  }

  /** Both hosts run keepalived and the application, and lb1 holds the address. Neither has configured baton. */
  static async start(system: string, family: 4 | 6, application: Application = testServers): Promise<FloatingPair> {
    await using cleanUp = new AsyncDisposableStack();
    const lan = cleanUp.use(new Lan(family));
    const { port } = cable;
    lan.sh("switch", `ip link del ${port}; ip tuntap add ${port} mode tap; ip link set ${port} master br0 up`);
    const network = { namespace: lan.inside("switch").at(-1) ?? "", cables: [cable] };
    const pair = new FloatingPair(lan, cleanUp.use(await Machine.boot({ system, clock: "real", network })));
    await pair.machine.run(hostScript(lan));
    lan.startKeepalived("lb2", 100);
    await application(pair);
    await pair.untilHeldBy("lb1");
    cleanUp.move();
    return pair;
  }

  async installAtPeer(...options: string[]): Promise<void> {
    const { lan } = this;
    expect(await lan.floating("lb2", "add", lan.address, "--peer", lan.own("lb1"), ...options)).toMatchObject({
      code: 0,
    });
    lan.startAgent("lb2");
    await lan.untilHealthy("lb2");
  }

  /** Types a command of the documents at lb1, with the addresses of this pair. */
  async type({ command, prints = /(?:)/, mode }: Step): Promise<string> {
    const own = command.replace(/10\.0\.1\.(\d+)/g, (_all, host: string) => this.lan.at(1, Number(host)));
    const attempt = async (): Promise<string> => {
      const output = await this.machine.run(own);
      expect(output).toMatch(prints);
      return output;
    };
    return await (mode === "repeated" ? vi.waitFor(attempt, { timeout: stepMs / 4, interval: 1_000 }) : attempt());
  }

  async untilHeldBy(holder: "lb1" | "lb2"): Promise<void> {
    const isAtMachine = async () =>
      (await this.machine.attempt(`ip route get ${this.lan.address}`)).stdout.startsWith("local");
    await until(
      `${holder} to hold the address`,
      stepMs,
      async () => this.lan.holds("lb2") === (holder === "lb2") && (await isAtMachine()) === (holder === "lb1"),
    );
  }

  /** Waits until lb1's test server listens. */
  async untilServing(): Promise<void> {
    await this.machine.run("until journalctl --boot --unit server | grep -q ready; do sleep 1; done");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.machine[Symbol.asyncDispose]();
    await this.lan[Symbol.asyncDispose]();
  }
}

/** keepalived and nftables have Debian's units. The firewall is stateful, and drops what comes in by default. */
function hostScript(lan: Lan): string {
  return `cat >/etc/systemd/network/eth0.network <<END
[Match]
Name=eth0
[Network]
IPv6AcceptRA=no
Address=${lan.own("lb1")}/${lan.prefixLength}
Gateway=${lan.own("router")}
END
cat >/etc/keepalived/keepalived.conf <<END
${vrrpInstance({ priority: 150, addresses: [`${lan.address}/${lan.prefixLength}`] })}
END
cat >/etc/nftables.conf <<END
flush ruleset
table inet firewall {
  chain input {
    type filter hook input priority filter; policy drop;
    ct state invalid drop
    ct state established,related accept
    iif lo accept
    meta l4proto { icmp, icmpv6, vrrp } accept
    th dport { 7000-7003, 8080 } accept
  }
}
END
cat >/etc/systemd/system/server.service <<END
[Service]
ExecStart=sh -c 'sleep infinity | /usr/lib/baton/node/bin/node /usr/lib/baton/dist/services/lab/traffic/server.js lb1 ${lan.address}'
[Install]
WantedBy=multi-user.target
END
printf '%s\\n' net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1 net.ipv4.conf.all.rp_filter=1 >/etc/sysctl.d/pair.conf
systemctl restart systemd-sysctl systemd-networkd nftables
/lib/systemd/systemd-networkd-wait-online
systemctl start keepalived`;
}
