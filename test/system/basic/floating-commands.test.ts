/** `baton floating`, and what the agent says about its peers. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { Lan } from "../floating/lan.ts";
import { withinMs } from "../floating/site.ts";
import { Traffic } from "../floating/traffic.ts";
import { until } from "../lab-fixture.ts";

const kernelOf = (lan: Lan) =>
  lan.sh(
    "lb1",
    "nft list ruleset; ip rule; ip -6 rule; ip route show table all; ip -br address; sysctl -a -r 'accept_local|early_demux|nonlocal'",
  );
const admin = async (lan: Lan, path: string) =>
  (await lan.run("lb1", "curl", "-s", "--noproxy", "*", `http://127.0.0.1:9400/${path}`)).stdout;

describe("baton floating", { timeout: 180_000 }, () => {
  it("waits for the last connection, cuts at a deadline, and leaves the host as it was (Z6)", async () => {
    await using lan = new Lan(4);
    const before = kernelOf(lan);
    lan.move("lb1");
    await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host))]);
    const traffic = new Traffic(lan, { from: ["near"], udp: false });
    await traffic.open("old", "lb1");
    expect(await lan.listed("lb2")).toMatchObject({ holdsHere: false, holders: [lan.own("lb1")], connectionsHere: 0 });
    const early = await lan.floating("lb1", "wait", lan.address, "--deadline", "1s", "--on-deadline", "cut");
    expect(early).toMatchObject({ code: 1, stderr: expect.stringContaining("still holds") });

    lan.move("lb2");
    const waiting = lan.floating("lb1", "wait");
    expect((await lan.floating("lb1")).stdout).toMatch(/10\.0\.1\.100 +10\.0\.1\.12 +31 +10\.0\.1\.12 ok/);
    expect(lan.sh("lb1", "ss -tn src 10.0.1.100").match(/^ESTAB/gm)).toHaveLength(31);
    expect(await admin(lan, "metrics")).toContain('baton_floating_connections_left{address="10.0.1.100"} 31');
    for (const host of lan.hosts)
      expect(await lan.floating(host, "rm", lan.address)).toMatchObject({
        code: 3,
        stderr: expect.stringContaining("--force"),
      });
    await traffic.close("old");
    expect(await waiting).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/31 connections.*This host is free/s),
    });

    await traffic.open("cut", "lb2");
    lan.move("lb1", ["near"]);
    lan.start("ping", "near", "ping", "-i", "0.2", lan.address);
    await until("an answer", withinMs, () => lan.log("ping").includes("bytes from"));
    const unnoticed = await lan.floating("lb2", "wait", "--deadline", "1s", "--on-deadline", "cut");
    expect(unnoticed).toMatchObject({ code: 1, stderr: expect.stringContaining("a neighbour still sends") });
    lan.point("near", "lb1");
    await until(
      "the neighbour",
      withinMs,
      () => !lan.sh("lb2", "nft list set ip baton_floating strays").includes(lan.address),
    );
    const cut = await lan.floating("lb2", "wait", "--deadline", "1s", "--on-deadline", "cut", "--json");
    expect(JSON.parse(cut.stdout.trim().split("\n").at(-1) ?? "")).toMatchObject({ free: true, cut: 31 });
    await traffic.expectReset("cut");

    lan.move("lb2");
    expect(await lan.floating("lb1", "rm", lan.address)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("stop it first"),
    });
    lan.sh("lb1", `nft -f ${repositoryRoot}/packaging/systemd/agent-gate.nft`);
    await until("the gate to open", withinMs, () => !lan.sh("lb1", "nft list tables").includes("baton_gate"));
    await lan.kill("agent-lb1", "SIGTERM");
    expect(await lan.floating("lb1", "remove", lan.address)).toMatchObject({ code: 0 });
    expect(kernelOf(lan)).toBe(before);
    expect(existsSync(join(lan.directory("lb1"), "agent.yaml"))).toBe(false);
  });

  it("says which peer a second add drops, and does not take the dropped peer for a client", async () => {
    await using lan = new Lan(4);
    lan.move("lb2");
    await lan.install("--channel", "direct");
    const added = await lan.floating("lb1", "add", lan.address, "--peer", "10.0.1.77");
    expect(added.stdout).toMatch(/10\.0\.1\.12 is no longer a peer.*--channel direct/s);
    await lan.kill("agent-lb1", "SIGTERM");
    lan.startAgent("lb1");
    await until("lb2 to notice", withinMs, async () => (await lan.listed("lb2")).peers[0]?.healthy === false);
    expect(await lan.floating("lb1", "wait", "--deadline", "20s")).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/no host answers at 10\.0\.1\.77.*no host is known to hold/s),
    });
  });

  it("names wrong addresses and peers with their remedy (Z7)", async () => {
    await using lan = new Lan(4);
    const refusals = [
      [lan.own("lb1"), lan.own("lb2"), 3, "only address on the network"],
      [lan.address, lan.own("lb1"), 3, "an address of this host"],
      [lan.address, lan.address, 2, "both a floating address and a peer"],
      [lan.address, "2001:db8::1", 2, "peers with IPv4 addresses"],
    ] as const;
    for (const [address, peer, code, text] of refusals)
      expect(await lan.floating("lb1", "add", address, "--peer", peer)).toMatchObject({
        code,
        stderr: expect.stringContaining(text),
      });

    await lan.floating("lb1", "add", lan.address, "--peer", lan.own("lb2"));
    const file = join(lan.directory("lb1"), "agent.yaml");
    writeFileSync(file, `# Ours.\n${readFileSync(file, "utf8")}`);
    await lan.floating("lb1", "add", `${lan.address}/24`, "--peer", `${lan.own("lb2")},10.0.1.77`);
    expect(readFileSync(file, "utf8")).toMatch(
      /^# Ours\..*floating:\n {2}- \{ address: 10.0.1.100, peers: \[ 10.0.1.12, 10.0.1.77 \] \}\n$/s,
    );
    lan.startAgent("lb1");
    const says = (text: string) => until(text, withinMs, async () => (await admin(lan, "readyz")).includes(text));
    await says("no host answers at 10.0.1.77");
    await says(
      "10.0.1.12 does not return test packets for 10.0.1.100: run  baton floating add 10.0.1.100 --peer 10.0.1.11",
    );
    const doctor = await lan.baton("lb1", "doctor", "--config", lan.directory("lb1"));
    expect(doctor).toMatchObject({ code: 1, stdout: expect.stringContaining("no host answers at 10.0.1.77") });

    await lan.floating("lb2", "add", lan.address, "--peer", lan.own("lb1"));
    lan.sh("switch", "ip link set to-lb2 mtu 1400");
    lan.startAgent("lb2");
    await says("does not return test packets of full size");
  });
});
