/** Which listeners the commands and the packaged agent take for databases. */
import { globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import {
  alertedDatabases,
  asNobody,
  listen,
  patiently,
  redis,
  startPackagedAgent,
} from "../../system/floating/databases.ts";
import { Lan } from "../../system/floating/lan.ts";

it.for([4, 6] as const)(
  "finds PostgreSQL and published ports, but no proxy or Sentinel, in IPv%i",
  { timeout: 180_000 },
  async (family) => {
    const directory = mkdtempSync(join(tmpdir(), "baton-databases-"));
    onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
    await using lan = new Lan(family);
    const add = () => lan.floating("lb1", "add", lan.address, "--peer", lan.own("lb2"));
    await add();

    const [programs] = globSync("/usr/lib/postgresql/*/bin");
    lan.sh("lb1", `cd ${directory}; chown nobody .; ${asNobody} ${programs}/initdb -N -A trust data`);
    await listen(lan, "lb1", 5500, `${asNobody} ${programs}/postgres -D ${directory}/data -h '*' -p 5500 -k ''`);
    await listen(lan, "lb1", 6380, `${redis(6380)} --bind 127.0.0.1 ::1`);
    writeFileSync(
      `${directory}/haproxy`,
      "global\nmaxconn 10\nlisten redis\nbind :6379\nbind :::6379 v6only\nserver one 127.0.0.1:6380\n",
    );
    await listen(lan, "lb1", 6379, `haproxy -f ${directory}/haproxy`);
    writeFileSync(`${directory}/sentinel`, "");
    await listen(lan, "lb1", 26_379, `redis-server ${directory}/sentinel --sentinel`);

    lan.add("container");
    lan.behind("lb1", "container", 9);
    await listen(lan, "container", 6379, `${asNobody} ${redis(6379)}`);
    const [ip, target] = family === 4 ? ["ip", lan.at(9, 2)] : ["ip6", `[${lan.at(9, 2)}]`];
    const rules = [
      `tcp dport 7001 dnat to ${target}:6379`,
      `${ip} daddr ${lan.own("lb1")} tcp dport 7101 dnat to ${target}:6379`,
      `udp dport 7102 dnat to ${target}:6379`,
      `tcp dport 7103 dnat to ${target}:80`,
    ];
    lan.sh(
      "lb1",
      `nft 'table ${ip} t { chain c { type nat hook prerouting priority dstnat; ${rules.join("; ")}; }; }'`,
    );
    lan.sh(
      "lb1",
      `${ip}tables-nft -t nat -A PREROUTING -d ${lan.address} -p tcp --dport 7002 -j DNAT --to ${target}:6379`,
    );
    const ends = `-host-ip ${family === 4 ? "0.0.0.0" : "::"} -host-port 7003 -container-ip ${lan.at(9, 2)} -container-port 6379`;
    await listen(lan, "lb1", 7003, `docker-proxy -proto tcp ${ends} 3>/dev/null`);

    startPackagedAgent(lan, "lb1");
    await expect
      .poll(() => alertedDatabases(lan, "lb1"), patiently)
      .toEqual(["5500 PostgreSQL", "7001 Redis", "7002 Redis", "7003 Redis"]);
    expect((await add()).stdout).toContain("--except tcp/5500,tcp/7001,tcp/7002,tcp/7003\n");
  },
);
