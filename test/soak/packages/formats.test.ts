/** Each format is installed, upgraded under live connections and removed, on new Debian hosts with systemd and without Node.js. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, it, vi } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { performOnHosts } from "../../walkthrough/hosts.ts";
import { packages } from "../../walkthrough/packages.ts";
import { empty, exits, on, retry, run, type Step, write } from "../../walkthrough/step.ts";
import { builtPackages } from "../built-packages.ts";

vi.setConfig({ testTimeout: 20 * 60_000, hookTimeout: 30 * 60_000 });
const execute = promisify(execFile);
const cache = "/var/tmp/baton-debian/formats";
/** The commit of version 0.3.0. */
const released = "6a57899";
const address = "10.77.0.100";
let share: string;

beforeAll(async () => {
  share = mkdtempSync(join(tmpdir(), "baton-formats-"));
  cpSync(await builtPackages(), share, { recursive: true });
  await execute("sh", [
    join(repositoryRoot, "test/walkthrough/debian-root.sh"),
    cache,
    "rpm,keepalived,socat,procps,ufw",
  ]);
  return () => rmSync(share, { recursive: true, force: true });
});

const perform = (steps: readonly Step[]) =>
  performOnHosts({ root: join(cache, "root"), share }, steps, { name: "baton-t-formats" });
const onBoth = (...steps: Step[]) => [...on("vm-a", ...steps), ...on("vm-b", ...steps)];
const atClient = (...steps: Step[]) => on("coordinator1", ...steps);
const agentId = "$(systemctl show --value --property MainPID baton-agent)";

/** vm-a has an idle and a busy connection, and vm-b has the address, while both are upgraded. */
function upgradeDuringDrain(install: readonly Step[], upgrade: Step): Step[] {
  const connect = (descriptor: number) => `exec ${descriptor}<>/dev/tcp/${address}/7000`;
  const asks = (descriptor: number) => `echo hello >&${descriptor} && read -t 60 -u ${descriptor}`;
  return [
    ...onBoth(
      exits(1, run("command -v node")),
      ...install,
      run("systemd-run socat TCP-LISTEN:7000,fork PIPE"),
      retry("ss -ltn", /:7000/),
    ),
    ...on("vm-a", run(`ip address add ${address}/32 dev eth0 && baton floating add ${address} --peer 10.77.0.12`)),
    ...on("vm-b", run(`baton floating add ${address} --peer 10.77.0.11`)),
    ...onBoth(retry("baton floating", / ok/)),
    ...atClient(
      run(`${connect(7)} && ${connect(8)} && ${asks(7)} && ${asks(8)}`),
      run(`(until [ -e /run/end ]; do ${asks(8)} || exit 1; sleep 0.05; done) & busy=$!`),
    ),
    ...on("vm-b", run(`ip address add ${address}/32 dev eth0`)),
    ...on("vm-a", run(`ip address del ${address}/32 dev eth0`)),
    ...atClient(run(`ip neighbour flush all && ${asks(7)}`)),
    ...onBoth(run(`before=${agentId}`), upgrade, retry("baton floating", / ok/), run(`test ${agentId} != $before`)),
    ...atClient(run(`${asks(7)} && touch /run/end && wait $busy`), run("exec 7>&- 8>&-")),
    ...on("vm-a", run("baton floating wait --deadline 1m")),
  ];
}

function removal(remove: Step): Step[] {
  return on(
    "vm-a",
    run(
      "ls /usr/share/man/man1/baton-floating-add.1.gz /usr/share/fish/*/baton.fish /usr/share/bash-completion/*/baton",
    ),
    run("find /usr -name _baton", /zsh/),
    remove,
    run("nft list tables; pgrep -af 'main[.]js agent'; find /usr /etc/systemd -name '*baton*'", empty),
    run("test -s /etc/baton/agent.yaml"),
  );
}

/** The container's /proc would let the demo change only the host's own network. */
const demo = on("vm-a", run("unshare --mount-proc baton demo floating", /^PASSED/m));

it("`npm run package` writes seven packages and their checksums", async () => {
  expect(readFileSync(join(share, "SHA256SUMS"), "utf8").trim().split("\n")).toHaveLength(7);
  await execute("sha256sum", ["--check", "SHA256SUMS"], { cwd: share });
});

it("the .rpm keeps connections through an upgrade, runs the demo, and is removed", () => {
  // On Debian, rpm's database has none of the dependencies.
  const install = [
    run("rpm --query --requires --package *.x86_64.rpm", /glibc >= 2\.34/),
    run("rpm --install --nodeps *.x86_64.rpm"),
  ];
  const upgrade = run("rpm --reinstall --nodeps *.x86_64.rpm");
  return perform([...upgradeDuringDrain(install, upgrade), ...demo, ...removal(run("rpm --erase baton"))]);
});

it("the tarball keeps connections through an upgrade, runs the demo, and is removed", () => {
  const foreign = exits(1, run("tar -C /root -xf *-arm64.tar.gz && /root/baton-*/install", /don't run on this x86_64/));
  return perform([
    ...upgradeDuringDrain([packages.installTarball], packages.installTarball),
    ...on("vm-a", foreign),
    ...demo,
    ...removal(packages.removeTarball),
  ]);
});

it("the .deb upgrades version 0.3.0 under live connections, and is removed", async () => {
  using checkout = await unpackCheckout(released);
  mkdirSync(join(share, "released"));
  await execute("npm", ["ci", "--ignore-scripts", "--prefer-offline", "--no-audit"], { cwd: checkout.root });
  await execute("sh", [join(checkout.root, "packaging/deb/build"), join(share, "released")]);
  await perform([
    ...upgradeDuringDrain([run("dpkg --install released/*.deb")], run("dpkg --install *_amd64.deb")),
    ...onBoth(
      run("systemctl is-active baton-keep-rules"),
      run("systemctl show --value -p DropInPaths nftables", empty),
    ),
    ...on("vm-a", exits(1, run(packages.installTarball.command, /apt or rpm has installed baton/))),
    ...removal(run("dpkg --remove baton")),
  ]);
});

it("`baton edges test` finds a driver that fails only in the coordinator's unit", () =>
  perform(
    on(
      "coordinator1",
      run("dpkg --install *_amd64.deb && baton init 203.0.113.0/24"),
      run(`echo '{"refused":"unknown"}' | tee /root/answer >/etc/baton/answer`),
      run(`echo 'edges: [{ name: mine, command: [sh, -c, "cat $ANSWER"] }]' >>/etc/baton/coordinator.yaml`),
      run("export ANSWER=/root/answer; baton edges test mine --config /etc/baton/coordinator.yaml"),
      write("/etc/systemd/system/baton-coordinator.service.d/mine.conf", "[Service]\nEnvironmentFile=/etc/mine\n"),
      run("echo ANSWER=/root/answer >/etc/mine && systemctl daemon-reload"),
      exits(1, run("baton edges test mine", /FAILED.*\/root\/answer/)),
      run("echo ANSWER=/etc/baton/answer >/etc/mine && baton edges test mine", /^ok /m),
      retry("baton cluster members", /coordinator/),
    ),
  ));

it("`baton doctor --fix` adds rules that last, for ufw and for a unit that sets Docker's rules", () => {
  const fixed = (restart: string): Step[] => [
    run(restart),
    exits(1, run("baton doctor", /forwarding +failed.*--fix/s)),
    exits(2, run("baton doctor --fix", /iptables -I.*nothing was changed/s)),
    run("baton doctor --fix --yes", /forwarding +ok/),
    run(`nft flush ruleset && ${restart} && iptables -S`, /FORWARD DROP.*--mark/s),
    run("baton doctor --fix", /nothing that --fix can mend/),
  ];
  const dockerRules = "iptables -N DOCKER-USER; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP";
  return perform([
    ...onBoth(run("dpkg --install *_amd64.deb")),
    ...on("vm-a", run("ufw logging off"), ...fixed("ufw --force enable")),
    ...on(
      "vm-b",
      write("/etc/systemd/system/docker.service", `[Service]\nType=oneshot\nExecStart=sh -c "${dockerRules}"\n`),
      ...fixed("systemctl restart docker"),
    ),
  ]);
});
