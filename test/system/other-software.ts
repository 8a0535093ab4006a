/** What other programs do to a host with their default settings. Only systemd-networkd is the real program. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { runCommand } from "../../services/lab/command.ts";
import { until } from "./lab-fixture.ts";

const inBothFamilies = (...commands: readonly string[]): string =>
  ["-4", "-6"].flatMap((family) => commands.map((command) => `ip ${family} ${command}`)).join("\n");

export const tailscale = `${inBothFamilies(
  "rule add preference 5210 fwmark 0x80000/0xff0000 lookup main",
  "rule add preference 5230 fwmark 0x80000/0xff0000 lookup default",
  "rule add preference 5250 fwmark 0x80000/0xff0000 unreachable",
  "rule add preference 5270 lookup 52",
)}
nft 'table inet tailscale {
  chain forward { type filter hook forward priority filter; iifname "tailscale0" meta mark set meta mark & 0xff00ffff | 0x40000; }
  chain postrouting { type nat hook postrouting priority srcnat; meta mark & 0xff0000 == 0x40000 masquerade; }
}'`;

/** With the rule of kube-proxy. */
export const calico = `nft 'table inet calico {
  chain prerouting { type filter hook prerouting priority raw; meta mark set meta mark & 0xfff0ffff; }
  chain output { type filter hook output priority raw; meta mark set meta mark & 0xfff0ffff; }
  chain input { type filter hook input priority filter; meta mark & 0x10000 != 0 accept; meta mark set meta mark & 0xfff0ffff; }
  chain forward { type filter hook forward priority filter; meta mark set meta mark & 0xfff1ffff; }
  chain postrouting { type filter hook postrouting priority mangle; meta mark & 0x10000 != 0 return; meta mark set meta mark & 0xfff0ffff; }
  chain services { type nat hook postrouting priority srcnat; meta mark & 0x4000 != 0 masquerade; }
}'`;

/** With a default route. Its table leads to the gateway in place of a tunnel, so that the host still reaches the clients. */
export const wgQuick = {
  marks: `sysctl -q net.ipv4.conf.all.src_valid_mark=1
nft 'table inet wg-quick-wg0 {
  chain premangle { type filter hook prerouting priority -150; meta l4proto udp meta mark set ct mark; }
  chain postmangle { type filter hook postrouting priority -150; meta l4proto udp meta mark 51820 ct mark set meta mark; }
}'`,
  routing: `ip route add default via 10.77.0.1 table 51820; ip route add default via fd77::1 table 51820
${inBothFamilies("rule add not fwmark 51820 table 51820", "rule add table main suppress_prefixlength 0")}`,
} as const;

/** Runs systemd-networkd with its own files, until it has configured an unrelated device and deleted foreign rules. */
export async function runNetworkd(namespace: string): Promise<void> {
  const shell = (script: string) => runCommand("ip", ["netns", "exec", namespace, "sh", "-ec", script]);
  await shell(inBothFamilies("rule add preference 9999 fwmark 1 table 99", "route add blackhole default table 99"));
  const script = `mount -t tmpfs none /run; mount -t tmpfs none /etc/systemd; mount -o remount,bind,ro /sys
    umask 022; mkdir -p /run/systemd/network
    printf '[Match]\\nName=spare\\n[Network]\\nAddress=172.31.0.1/24\\n' >/run/systemd/network/spare.network
    SYSTEMD_LOG_TARGET=console exec /lib/systemd/systemd-networkd`;
  const networkd = spawn("ip", ["netns", "exec", namespace, "unshare", "--mount", "sh", "-ec", script], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const ended = once(networkd, "exit");
  let log = "";
  networkd.stderr.on("data", (text) => {
    log += text;
  });
  try {
    await until("systemd-networkd to start", 30_000, () => log.includes("Enumeration completed"));
    await shell("ip link add other up type veth peer name spare");
    await until("systemd-networkd to configure the device and delete foreign rules", 30_000, async () => {
      const state = await shell(inBothFamilies("rule", "address"));
      return state.includes("172.31.0.1") && !state.includes("lookup 99");
    });
  } finally {
    networkd.kill("SIGKILL");
    await ended;
  }
}
