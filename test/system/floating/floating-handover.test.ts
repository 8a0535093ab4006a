/** `baton floating drain` and `resume` with an unchanged keepalived. Each test begins with lb1 as the holder. */
import { beforeAll, expect, it } from "vitest";
import { failure, handOver, resume, setCheck, startPair, weighted } from "./draining.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import type { Traffic } from "./traffic.ts";

let lan: Lan;
let traffic: Traffic;
let more: string;

beforeAll(async () => {
  lan = new Lan(4);
  more = weighted(lan);
  traffic = await startPair(lan, { more });
  return () => lan[Symbol.asyncDispose]();
});

const tables = (): string => lan.sh("lb1", "nft list tables");

it("refuses while the peer does not listen at a port of this host, unless the option names it", async () => {
  const script = `require("node:net").createServer().listen(443, "${lan.address}", () => dgram.createSocket("udp4").bind(53, () => console.log("ready")))`;
  lan.start("extra", "lb1", process.execPath, "-e", script);
  await expect.poll(() => lan.log("extra"), { timeout: withinMs }).toContain("ready");
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /--ignore-ports udp\/53,tcp\/443$/m));
  expect(await lan.floating("lb1", "drain", "--ignore-ports", "udp/53")).toMatchObject(
    failure(3, /10.0.1.12 does not listen at tcp\/443 of/),
  );
  expect(lan.holds("lb1")).toBe(true);
  await lan.kill("extra", "SIGKILL");
});

it("refuses the priority 255, as doctor says (Z16)", async () => {
  lan.configureKeepalived("lb1", 255, more);
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /the instance pair has the priority 255/));
  expect((await lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1"))).stdout).toContain(
    "has the priority 255",
  );
  lan.configureKeepalived("lb1", 150, more);
});

it("gives no address to a peer with a failed check, and ends the drain if one fails later (Z17)", async () => {
  await setCheck(lan, "lb2", "down");
  const earlier = lan.log("keepalived-lb2").length;
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(1, /has undone.*--ignore-checks/s));
  expect(lan.log("keepalived-lb2").slice(earlier)).not.toContain("Entering MASTER");
  await setCheck(lan, "lb2", "up");
  const drain = await handOver(lan, "lb1");
  expect(lan.holds("lb1")).toBe(false);
  await setCheck(lan, "lb2", "down");
  await drain.prints(/has undone the drain.*a check of keepalived has failed/s);
  await lan.untilHeldBy("lb1");
  await setCheck(lan, "lb2", "up");
  await traffic.expectProgress();
});

it("hands the address over, stays drained through Ctrl-C and a firewall's restart, and resumes (Z1)", async () => {
  await traffic.visit(100);
  const drain = await handOver(lan, "lb1");
  await traffic.open("at the peer", "lb2");
  await traffic.endVisits();
  await drain.kill("SIGINT");
  await drain.prints(/This host stays drained.*baton resume/s);
  lan.sh("lb1", "nft flush ruleset");
  await expect.poll(tables, { timeout: withinMs }).toContain("baton_vrrp");
  await traffic.close("old");
  expect(await lan.floating("lb1", "drain")).toMatchObject({ code: 0, stdout: expect.stringMatching(/is free\.\n$/) });
  expect(await lan.floating("lb2", "drain")).toMatchObject(failure(3, /10.0.1.11 is drained/));
  expect((await lan.floating("lb1", "list")).stdout).toContain("This host is drained");
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await traffic.close("at the peer");
  expect(tables()).not.toContain("baton_vrrp");
});

it("takes the address back when the agent is killed and the peer dies (Z13)", async () => {
  await traffic.open("kept", "lb1");
  const drain = await handOver(lan, "lb1");
  await lan.kill("agent-lb1", "SIGKILL");
  lan.sh("switch", "ip link set to-lb2 nomaster");
  await drain.prints(/has undone the drain.*no peer holds 10.0.1.100 any more/s);
  expect(lan.holds("lb1")).toBe(true);
  await traffic.close("kept");
});
