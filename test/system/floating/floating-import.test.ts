/** `baton floating add --from keepalived` beside a keepalived that runs with the same files. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";

const files = {
  "main.conf": `$COMMON= \\
  interface eth0 \\
  virtual_router_id $ID \\
  advert_int 0.2
global_defs { vrrp_version 3 }
$NET=10.0.1
include conf.d/*.{v4,v6}
`,
  "conf.d/web.v4": `$ID=1
vrrp_instance web
{
  $COMMON
  unicast_peer {
    @^one \${NET}.11
    @^two \${NET}.12
  }
  virtual_ipaddress {
    ~SEQ(HOST, 100, 101) \${NET}.\${HOST}/24 dev eth0 ! the sites
    @three \${NET}.109
    include more
  }
}
`,
  "conf.d/more": "10.0.1.102\n",
  "conf.d/web.v6": `$ID=2
vrrp_instance web6 {
  $COMMON
  virtual_ipaddress { fe80::100 }
  virtual_ipaddress_excluded { 2001:DB8:1::100/64 }
}
`,
  hosts: "127.0.1.1 lb1\n10.0.1.12 lb2\n2001:db8:1::12 lb2\n",
};

it("adds the addresses that keepalived takes, and doctor names later differences", { timeout: 180_000 }, async () => {
  await using lan = new Lan(4);
  const at = (name: string) => join(lan.directory("keepalived"), name);
  mkdirSync(at("conf.d"), { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(at(name), text);
  lan.sh("lb1", "ip address add 2001:db8:1::11/64 dev eth0");
  lan.start(
    "keepalived",
    "lb1",
    "keepalived",
    "-nlPf",
    at("main.conf"),
    "-i",
    "one",
    "-p",
    at("pid"),
    "-r",
    at("vrrp"),
  );
  const addresses = ["10.0.1.100", "10.0.1.101", "10.0.1.102", "2001:db8:1::100"];
  const held = () =>
    lan
      .sh("lb1", "ip -br address show scope global")
      .match(/\S+10\d(?=\/)/g)
      ?.sort();
  await expect.poll(held, { timeout: withinMs }).toEqual(addresses);
  // `ip netns exec` has a mount namespace of its own.
  const command = `mount --bind ${at("hosts")} /etc/hosts; bin/baton floating add --directory ${lan.directory("lb1")}`;
  const add = (options: string) => lan.run("lb1", "sh", "-ec", `${command} --from keepalived ${options}`);
  const doctor = async () => (await lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1"))).stdout;

  expect(await add("")).toMatchObject({
    code: 2,
    stdout: expect.stringMatching(/10\.0\.1\.102 +web +10\.0\.1\.12 +\S+more:1/),
    stderr: expect.stringMatching(/web\.v6:4: .*link-local.*web\.v6:5: .*--peer/s),
  });
  expect((await add("10.0.1.101 --dry-run")).stdout).toContain("{ address: 10.0.1.101, peers: [ 10.0.1.12 ] }");
  expect(existsSync(lan.directory("lb1"))).toBe(false);
  expect((await add("--peer lb1,lb2")).stdout).toContain("Run the same command on 10.0.1.12");
  expect(JSON.parse((await add("--json")).stdout)).toMatchObject({
    floating: addresses.map((address) => ({ address, peers: [address.replace(/10\d$/, "12")] })),
    changed: false,
  });
  for (const [name, text] of Object.entries(files)) expect(readFileSync(at(name), "utf8")).toBe(text);
  expect(await doctor()).toContain("baton has the addresses of");

  writeFileSync(at("conf.d/more"), "10.0.1.103\n");
  writeFileSync(at("conf.d/web.v4"), files["conf.d/web.v4"].replace(".12", ".13"));
  expect(await doctor()).toMatch(
    /are 10.0.1.13, but baton has 10.0.1.12.*more:1: baton lacks 10.0.1.103.*keepalived lacks 10.0.1.102/,
  );
});
