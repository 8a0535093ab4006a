/** What a drain refuses. Debian 12's keepalived can't sign advertisements, so the packets here follow the layout of version 2.4. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { findInVrf } from "../../../src/floating/handover/obstacles.ts";
import { returnMsOf } from "../../../src/floating/handover/return.ts";
import { readAddresses } from "../../../src/floating/keepalived/addresses.ts";
import { readKeepalived } from "../../../src/floating/keepalived/host-source.ts";
import { keepalivedObstacles } from "../../../src/floating/movers/keepalived-obstacles.ts";
import { floorsOf, priorityAnswerOf } from "../../../src/floating/planned/priorities.ts";
import { readAdvertisement } from "../../../src/host/dataplane/packets/advertisement.ts";

const address = "10.0.1.100" as IpAddress;
const textOf = (lines: string, top = ""): string =>
  `vrrp_instance a {\nvirtual_router_id 7\nvirtual_ipaddress {\n${address}/24\n}\n${lines}\n}\n${top}`;
const read = (lines: string, top = "") =>
  readAddresses([{ file: "/k.conf", configId: "lb1" }], () => ({ read: () => textOf(lines, top), match: () => [] }));

it.each([
  ["auth_hmac {\nkey 1 file:/key\nactive_key 1\n}", true, /k.conf:1: the instance a signs/],
  ["priority 255", true, /has the priority 255/],
  ["state MASTER", true, /has the priority 255/],
  ["unicast_peer { $PEER }", false, /can't read keepalived's configuration: \/k.conf:6/],
])("names %j, also at a backup (Z16)", (lines, refuses, found) => {
  expect(keepalivedObstacles(read(lines), false)).toContainEqual(
    expect.objectContaining({ refuses, found: expect.stringMatching(found) }),
  );
});

it("accepts a master with the priority 254 and a password", () => {
  const config = read("state MASTER\npriority 254\nauthentication {\nauth_type PASS\n}");
  expect(keepalivedObstacles(config, false).filter(({ refuses }) => refuses)).toEqual([]);
});

it.each([
  [
    "version 2",
    "45000028 00000000 ff700000 0a00010b e0000012 21076401 00010000 0a000164 00000000 00000000",
    3,
    address,
  ],
  ["version 3", "45000020 00000000 ff700000 0a00010b e0000012 31076401 00640000 0a000164", 3, address],
  ["IPv6", `60000000 001870ff ${"00".repeat(32)} 31076401 00640000 fd${"00".repeat(14)}01`, 5, "fd00::1"],
])("tells a signature from padding in an advertisement of %s", (_, hex, lengthAt, advertised) => {
  const packet = Buffer.from(`${hex.replaceAll(" ", "")}01010000${"ab".repeat(24)}`, "hex");
  expect(readAdvertisement(packet)).toMatchObject({ priority: 100, addresses: [advertised], isSigned: false });
  packet[lengthAt] = packet.readUInt8(lengthAt) + 28;
  expect(readAdvertisement(packet)?.isSigned).toBe(true);
  expect(readAdvertisement(packet.subarray(0, 30))).toBeUndefined();
});

it("refuses an address in a VRF at the holder and at a backup, but not beside a VRF for management", () => {
  const device = (own: string) => ({
    index: 2,
    name: "eth0",
    linkAddress: "",
    mtu: 1_500,
    kind: "",
    up: true,
    addresses: [{ address: own as IpAddress, prefixLength: 24 }],
  });
  const refusals = (inVrf: string, outside: string) =>
    findInVrf([address], [{ ...device(inVrf), isInVrf: true }, device(outside)]).length;
  expect([refusals(address, "10.0.1.11"), refusals("10.0.1.12", "10.0.9.12")]).toEqual([1, 1]);
  expect([refusals("10.0.1.11", address), refusals("10.0.9.12", "10.0.1.12")]).toEqual([0, 0]);
});

it("follows a container's includes and absolute links within its root", () => {
  const root = mkdtempSync(join(tmpdir(), "baton-root-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "assets"));
  writeFileSync(join(root, "assets/main"), "include /parts/*.conf");
  writeFileSync(join(root, "assets/a.conf"), textOf(""));
  symlinkSync("/assets/main", join(root, "k.conf"));
  symlinkSync("/assets", join(root, "parts"));
  expect(readKeepalived([{ file: "/k.conf", configId: "lb1", root }])).toMatchObject({
    addresses: [{ address }],
    faults: [],
  });
});

const script = (weight: string): string => `vrrp_script c {\nweight ${weight}\n}\n`;
const group = (lines: string): string => `vrrp_sync_group g {\ngroup {\na\n}\n${lines}\n}\n${script("5")}`;
const tracks = "track_script {\nc\n}";

it.each([
  [tracks, script("0"), undefined],
  [tracks, script("-20"), 100],
  [tracks, script("2"), 102],
  [tracks, script("2 reverse"), 98],
  [tracks, script("200"), 254],
  ["track_script {\nc weight 7\n}\ntrack_interface {\neth1 weight 3\neth2\n}", script("2"), 110],
  ["track_file {\nf\n}", "", 100],
  [tracks, group(""), undefined],
  ["", group(`sync_group_tracking_weight\n${tracks}`), 105],
])("learns the priority that a healthy peer has with %j and %j", (lines, top, priority) => {
  const answers = new Set(read(lines, top).instances.map(priorityAnswerOf));
  expect(floorsOf(read("priority 150").instances, () => [answers]).floors[0]?.priority).toBe(priority);
});

it("takes the lowest priority of several peers, and names an instance of which a peer tells nothing", () => {
  const instances = (more: string) => read(`${more}\n${tracks}`, script("-20")).instances;
  const floors = (...peers: string[]) =>
    floorsOf(instances(""), () => peers.map((more) => new Set(instances(more).map(priorityAnswerOf))));
  expect(floors("").floors).toMatchObject([{ peers: "one-preempting" }]);
  expect(floors("preempt_delay 300").floors).toMatchObject([{ peers: "one" }]);
  expect(floors("priority 90", "priority 80").floors).toMatchObject([{ priority: 80, peers: "several" }]);
  expect(floors("virtual_router_id 8")).toEqual({ floors: [], unknown: ["a"] });
});

it.each([
  ["this host has the gain", "2", { isOwn: true, priority: 152 }, 102],
  ["this host lacks the gain", "2", { isOwn: true, priority: 150 }, 100],
  ["the peer is the master without the gain", "2", { isOwn: false, priority: 100 }, 100],
  ["this host's check succeeds", "-20", { isOwn: true, priority: 150 }, 100],
  ["this host's check fails too", "-20", { isOwn: true, priority: 130 }, 80],
  ["the peer is the master with a failed check", "-20", { isOwn: false, priority: 80 }, 80],
])("expects of a peer only the checks that succeed at the master, if %s (Z17)", (_, weight, master, floor) => {
  const instances = (more: string) => read(`${more}\n${tracks}`, script(weight)).instances;
  const answers = new Set(instances("").map(priorityAnswerOf));
  const { floors } = floorsOf(instances("priority 150"), () => [answers], [{ ...master, addresses: [address] }]);
  expect(floors).toMatchObject([{ priority: floor }]);
});

it.each([
  ["", 6_000],
  ["advert_int 0.2", 6_000],
  ["advert_int 2.3333", 11_332],
  ["advert_int 4", 18_000],
  ["advert_int $UNKNOWN", 6_000],
])("expects the addresses back after keepalived's preemption with %j", (lines, returnMs) => {
  expect(returnMsOf(read(lines).instances)).toBe(returnMs);
});
