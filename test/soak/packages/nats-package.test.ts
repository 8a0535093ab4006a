/** baton-nats under systemd, from the Debian package of version 0.2.0 to this one and back. Needs Debian's mirror. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { performOnHosts } from "../../walkthrough/hosts.ts";
import { exits, on, retry, run, type Step, write } from "../../walkthrough/step.ts";
import { builtDeb } from "../built-packages.ts";

const timeout = 20 * 60_000;
const execute = promisify(execFile);
const cache = "/var/tmp/baton-debian/container";
/** The commit of version 0.2.0. */
const released = "dc4d7ca";
let share: string;

beforeAll(async () => {
  share = mkdtempSync(join(tmpdir(), "baton-hosts-"));
  using checkout = await unpackCheckout(released);
  await execute("npm", ["ci", "--ignore-scripts", "--prefer-offline", "--no-audit"], { cwd: checkout.root });
  const script = join(repositoryRoot, "test/walkthrough/debian-root.sh");
  await execute("flock", [script, "sh", script, cache]);
  for (const name of ["released", "present"]) mkdirSync(join(share, name));
  await execute("sh", [join(checkout.root, "packaging/deb/build"), join(share, "released")]);
  await execute("cp", [await builtDeb(), join(share, "present")]);
  await execute("apt-get", ["download", "nats-server"], { cwd: share });
  return () => rmSync(share, { recursive: true, force: true });
}, timeout);

const perform = (steps: readonly Step[]) =>
  performOnHosts({ root: join(cache, "root"), share }, on("coordinator1", ...steps), { name: "baton-t-nats" });
const runs = (program: RegExp) => retry("readlink /proc/$(cat /run/baton-nats/nats.pid)/exe", program);
const ownServer = runs(/^\/usr\/lib\/baton\/nats\/bin\/nats-server$/);
const serviceStarts = run("rm -f /usr/sbin/policy-rc.d");

/** Installing Debian's package again restarts its service, as an upgrade does. */
const debianUpgrade: readonly Step[] = [
  run("pid=$(cat /run/baton-nats/nats.pid)"),
  run("dpkg --install nats-server_*.deb && systemctl restart nats-server && systemctl stop nats-server"),
  run('test "$(systemctl show --value --property MainPID baton-nats) $(cat /run/baton-nats/nats.pid)" = "$pid $pid"'),
];

/** Each call leaves a record in the store, and makes nats-server read its users again. */
const works = (user: string, earlier: RegExp): Step[] => [
  retry("baton users", earlier),
  retry(`baton users add ${user} --json >/root/${user}.json`),
  retry("baton cluster members", /tracker.*alive/),
  retry('baton doctor --json | grep -o \'{[^{]*"name":"nats"[^}]*}\'', /"state":"ok"/),
];

it("a host of version 0.2.0 gets the package's nats-server, and keeps it when it goes back", { timeout }, () =>
  perform([
    serviceStarts,
    run("dpkg --install released/*.deb && baton init 203.0.113.0/24"),
    runs(/^\/usr\/sbin\/nats-server$/),
    retry("baton users add first --json"),

    run("dpkg --install present/*.deb"),
    ...debianUpgrade,
    // The coordinator is still that of 0.2.0, and so is the file of users.
    run("systemctl restart baton-nats"),
    ownServer,
    run("systemctl restart baton-coordinator baton-tracker"),
    ...works("second", /first/),

    run("mkdir -p /run/systemd/system/baton-nats.service.d"),
    write(
      "/run/systemd/system/baton-nats.service.d/old.conf",
      "[Service]\nEnvironment=BATON_NATS_SERVER=/usr/sbin/nats-server\n",
    ),
    run("systemctl daemon-reload && systemctl restart baton-nats"),
    retry("systemctl show --property ActiveState,ExecMainStatus baton-nats", /(?=.*=failed)(?=.*=78)/s),
    retry("journalctl --unit baton-nats", /has used this store, and \/usr\/sbin\/nats-server is the older 2\.9/),
    run("rm -r /run/systemd/system/baton-nats.service.d && systemctl daemon-reload && systemctl restart baton-nats"),

    run("dpkg --install released/*.deb", /keeps the newer nats-server/),
    run("systemctl restart baton-nats baton-coordinator baton-tracker"),
    runs(/^\/usr\/lib\/baton-nats\/nats\/bin\/nats-server$/),
    ...works("third", /first.*second/s),

    run("dpkg --install present/*.deb && systemctl restart baton-nats"),
    ownServer,
    exits(1, run("test -e /usr/lib/baton-nats")),
  ]),
);

it("baton init works while Debian's service has the port, and baton-nats returns after a signal", { timeout }, () =>
  perform([
    serviceStarts,
    run("echo 'port: 4222' >/etc/nats-server.conf && systemctl restart nats-server"),
    retry("ss -Hltn 'sport = 4222'", /\*:4222/),
    run("dpkg --install present/*.deb && baton init 203.0.113.0/24"),
    ownServer,
    retry("baton users add first --json"),
    ...debianUpgrade,
    run("kill -TERM $pid"),
    retry('new=$(cat /run/baton-nats/nats.pid) && test "$new" != $pid'),
    ...works("second", /first/),
    run("dpkg --purge nats-server && systemctl restart baton-nats"),
    ...works("third", /second/),
  ]),
);
