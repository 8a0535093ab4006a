/** Servers with one writer at a floating address. */
import { describe, expect, it } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { alertedDatabases, asNobody, listen, patiently, redis, startPackagedAgent } from "./databases.ts";
import { Lan } from "./lan.ts";
import { Traffic } from "./traffic.ts";

describe.each([4, ...inSoak(6)] as const)("a database at a floating IPv%i address", { timeout: 180_000 }, (family) => {
  it("causes warnings if it starts later, until its port is left out", async () => {
    await using lan = new Lan(family);
    const add = () => lan.floating("lb1", "add", lan.address, "--peer", lan.own("lb2"));
    await listen(lan, "lb1", 6401, `${redis(6401)} --bind 127.0.0.1 ::1 ${lan.own("lb1")}`);
    await lan.serve("lb1");
    expect((await add()).stdout).not.toContain("--except");
    startPackagedAgent(lan, "lb1");
    await expect.poll(() => alertedDatabases(lan, "lb1"), patiently).toEqual([]);

    await listen(lan, "lb1", 6400, `${asNobody} ${redis(6400)}`);
    await expect.poll(() => alertedDatabases(lan, "lb1"), patiently).toEqual(["6400 Redis"]);
    const warning = `Redis listens at tcp/6400 of ${lan.address}`;
    expect((await lan.floating("lb1")).stdout).toContain(warning);
    expect(await lan.listed("lb1")).toMatchObject({ databaseWarnings: [{ server: "Redis", port: 6400 }] });
    expect((await lan.floating("lb1", "wait", "--deadline", "1s")).stderr).toContain(warning);
    const doctor = await lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1"));
    expect(doctor.stdout).toContain(`"state":"failed","found":"${warning}`);
    expect(lan.log("agent-lb1").split(warning)).toHaveLength(2);

    expect((await add()).stdout).toMatch(/Left out tcp\/6400, because Redis.*Run this on .* --except tcp\/6400\n/s);
    await expect.poll(() => alertedDatabases(lan, "lb1"), patiently).toEqual([]);
  });

  it("loses its clients to the new holder, while the connections to other ports are kept", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    for (const host of lan.hosts) {
      await Promise.all([lan.serve(host), listen(lan, host, 6379, redis(6379))]);
      lan.sh(host, `redis-cli set host ${host}`);
    }
    await lan.install();
    const client = `while :; do redis-cli -h ${lan.address} -r -1 -i 0.1 get host & wait $!; done`;
    lan.start("client", "far", "sh", "-c", `trap 'kill $!; exit' TERM; ${client}`);
    await expect.poll(() => lan.log("client"), patiently).toContain("lb1");
    expect(await lan.listed("lb1")).toMatchObject({ connectionsHere: 0, databaseWarnings: [] });
    const traffic = new Traffic(lan, { from: ["near"], udp: false });
    await traffic.open("old", "lb1");

    lan.move("lb2");
    await expect.poll(() => lan.log("client"), patiently).toContain("lb2");
    await traffic.close("old");
    expect(await lan.floating("lb1", "wait")).toMatchObject({ code: 0 });
  });
});
