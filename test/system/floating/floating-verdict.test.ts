/** What `baton drain`, `baton resume` and `baton status` conclude in a pair. Each test continues the one before. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { beforeAll, expect, it, vi } from "vitest";
import { serverCertificate } from "../../support/server-certificate.ts";
import { hasVariants } from "../../support/variants.ts";
import { configure, failure, startDrain, startPair } from "./draining.ts";
import { Lan } from "./lan.ts";
import { baton, withinMs } from "./site.ts";
import type { Traffic } from "./traffic.ts";

const patiently = { timeout: withinMs };
let lan: Lan;
let traffic: Traffic;

const run = (host: string, line: string) =>
  lan.run(host, "env", `BATON_DIRECTORY=${lan.directory(host)}`, baton, ...line.split(" "));
const healthGauge = async (host: string): Promise<string | undefined> =>
  /^baton_health (\d)$/m.exec(
    (await lan.run(host, "curl", "-sf", "--noproxy", "*", "127.0.0.1:9400/metrics")).stdout,
  )?.[1];
const statusFile = (host: string): string => `${lan.directory(host)}.status`;
const answerWith = (host: string, status: number): void => writeFileSync(statusFile(host), `${status}`);

const pemFile = (host: string): string => `${lan.directory(host)}.pem`;
const certify = async (host: string, state: "valid" | "expired"): Promise<void> =>
  writeFileSync(pemFile(host), await serverCertificate(state));
const store = (host: string, peer: string, option: string) =>
  run(host, `floating add ${lan.address} --peer ${lan.own(peer)} ${option}`);

/** The ports 80 and 443 listen at all addresses, and 81 and 444 only at the floating one. Each handshake reads the certificate. */
async function startWeb(host: string): Promise<void> {
  answerWith(host, 200);
  await certify(host, "valid");
  lan.sh(host, "sysctl -qw net.ipv4.ip_nonlocal_bind=1");
  const script = `const answer = (_, reply) => reply.writeHead(+fs.readFileSync("${statusFile(host)}")).end();
    const pem = () => fs.readFileSync("${pemFile(host)}");
    const SNICallback = (_, done) => done(null, tls.createSecureContext({ key: pem(), cert: pem() }));
    const listen = (port, host) => events.once((port < 443 ? http : https).createServer({ SNICallback }, answer).listen(port, host), "listening");
    Promise.all([listen(80), listen(443), listen(81, "${lan.address}"), listen(444, "${lan.address}")]).then(() => console.log("ready"))`;
  lan.start(`web-${host}`, host, process.execPath, "-e", script);
  await vi.waitFor(() => expect(lan.log(`web-${host}`)).toContain("ready"), patiently);
}

beforeAll(async () => {
  lan = new Lan(4);
  traffic = await startPair(lan, { keep: "planned", more: "nopreempt" });
  await startWeb("lb1");
  return () => lan[Symbol.asyncDispose]();
});

it("a dry run finds a missing server and a failing check, and the peer does not prepare (Z24, Z26)", async () => {
  expect(await run("lb1", "drain --dry-run")).toMatchObject(failure(3, /10.0.1.12 does not listen at tcp\/80/));
  await startWeb("lb2");
  answerWith("lb2", 503);
  expect(await run("lb1", "drain --dry-run --check http:80/")).toMatchObject(
    failure(3, /at 10.0.1.12: HTTP status 503/),
  );
  expect(lan.log("agent-lb2")).not.toContain("preparing for a planned drain");
});

it("brings the address back without preemption if a bound server fails its stored check (Z26, Z27)", async () => {
  expect(await store("lb1", "lb2", "--check http:81")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("--check http:81/"),
  });
  expect(await run("lb1", "drain")).toMatchObject(failure(1, /holds its addresses again.*status 503/s));
  expect(lan.hosts.filter((host) => lan.holds(host))).toEqual(["lb1"]);
  expect(lan.sh("lb1", "nft list tables")).not.toMatch(/baton_(vrrp|reclaim)/);
  await traffic.expectProgress();
  answerWith("lb2", 200);
});

it("a stored HTTPS check fails at an expired certificate, unless this host's has expired too (Z26)", async () => {
  expect(await store("lb1", "lb2", "--check https://www.test/")).toMatchObject({ code: 0 });
  await certify("lb2", "expired");
  expect(await run("lb1", "drain --dry-run")).toMatchObject(failure(3, /at 10.0.1.12: the certificate has expired/));
  if (hasVariants) {
    expect(await run("lb1", "drain --dry-run --ignore address-checks")).toMatchObject({ code: 0 });
    expect(await run("lb1", "drain --skip-checks --check https://www.test:444/")).toMatchObject(
      failure(1, /holds its addresses again.*the certificate has expired/s),
    );
  }
  await certify("lb1", "expired");
  expect(await run("lb1", "drain --dry-run")).toMatchObject({ code: 0 });
  expect(await store("lb1", "lb2", "--no-check")).toMatchObject({ code: 0 });
  expect(readFileSync(`${lan.directory("lb1")}/agent.yaml`, "utf8")).not.toContain("checks");
});

if (hasVariants)
  it("ends at the deadline while its mover hangs, and has the peer's agent run a named check (Z26, Z28)", async () => {
    const file = `${lan.directory("lb1")}/agent.yaml`;
    const before = readFileSync(file);
    configure(lan, "lb1", 'mover: { drain: sleep 50, resume: "true" }\n');
    expect(await run("lb1", "drain --deadline 1s")).toMatchObject(failure(1, /has undone.*deadline has passed/s));
    writeFileSync(file, before);
    await lan.kill("agent-lb2", "SIGKILL");
    configure(lan, "lb2", `checks: [{ name: fit, command: [grep, -q, "200", ${statusFile("lb2")}] }]\n`);
    lan.startAgent("lb2");
    await lan.untilHealthy("lb1");
    expect(await run("lb1", "drain --dry-run --check fit")).toMatchObject({ code: 0 });
    answerWith("lb2", 503);
    expect(await run("lb1", "drain --dry-run --check other")).toMatchObject(failure(3, /no such check/));
    expect(await run("lb1", "drain --check fit")).toMatchObject(failure(3, /fit fails at 10.0.1.12: the command/));
    answerWith("lb2", 200);
  });

it("an earlier command cuts nothing after a newer one, and a closed pipe is no success (Z28)", async () => {
  const earlier = startDrain(lan, "lb1", ["drain", "--check=http:81/", "--deadline=25s", "--on-deadline=cut"]);
  await earlier.prints(/Waiting for \d+ connections of/);
  const piped = `set -o pipefail; ${baton} drain --directory ${lan.directory("lb1")} | grep -q Asking`;
  expect(await lan.run("lb1", "bash", "-c", piped)).toMatchObject({ code: 141 });
  await earlier.prints(/this one resets no connection.*the deadline has passed/s);
  await traffic.close("old");
});

it("a resume waits for keepalived, for the end of its fault, and for a stored check (Z25, Z26)", async () => {
  await lan.kill("keepalived-lb1", "SIGTERM");
  expect(await run("lb1", "resume --dry-run")).toMatchObject(failure(3, /keepalived does not run.*--ignore mover/s));
  expect(await run("lb1", "status")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/keepalived does not.*this host +standby +partly-down/s),
  });
  await expect.poll(() => healthGauge("lb1"), patiently).toBe("1");
  writeFileSync(lan.sickFile("lb1"), "");
  answerWith("lb1", 503);
  expect(await store("lb1", "lb2", "--check http:80/")).toMatchObject({ code: 0 });
  const resume = startDrain(lan, "lb1", ["resume"]);
  lan.startKeepalived("lb1", 150, "nopreempt");
  await resume.prints(/in the state FAULT/);
  rmSync(lan.sickFile("lb1"));
  await resume.prints(/FAULT.*HTTP status 503/s);
  expect(await lan.listed("lb1")).toMatchObject({ drained: true });
  answerWith("lb1", 200);
  await resume.prints(/10.0.1.100 is at 10.0.1.12\..*This host is in service again/s);
});

if (hasVariants)
  it("the status and a drain name a peer whose keepalived has stopped (Z25)", async () => {
    await lan.kill("keepalived-lb1", "SIGTERM");
    await expect.poll(async () => (await run("lb2", "status")).stdout, patiently).toContain("not run at 10.0.1.11");
    expect(await run("lb2", "drain")).toMatchObject(
      failure(3, /keepalived does not run at 10.0.1.11.*--ignore mover/s),
    );
  });
