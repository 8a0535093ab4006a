import { describe, expect, it } from "vitest";
import { formatControlToken, parseControlToken } from "../../../../src/cluster/authority/control-token.ts";
import { createToken } from "../../../../src/cluster/authority/token.ts";
import { createHostKeys, publicPartOf } from "../../../../src/coordinator/control-hosts/host-keys.ts";
import {
  clientPortIn,
  configured,
  routeFiles,
  storeDirectoryIn,
  unmanageable,
  withoutPeers,
} from "../../../../src/coordinator/control-hosts/nats-conf.ts";

const keys = await createHostKeys("fd00::1", Date.now());
const endpoints = { coordinator: "", nats: "", seeds: [] };
const host = {
  name: "c1",
  server: "c1",
  address: "fd00::1",
  coordinator: "c1",
  endpoints,
  isLeaving: false,
  ...publicPartOf(keys),
};
const files = routeFiles("/etc/baton");
const cluster = { generation: 1, peers: [host], isOpen: true };
const single = { generation: 2, peers: undefined, isOpen: true };

const written =
  'server_name: "debian"\nlisten: "[fd00::1]:4333"\njetstream { store_dir: "/data/nats" }\ninclude "nats-users.conf"\n';
const byHand = [
  "# store_dir: /not/this",
  "port = 4333",
  "jetstream {",
  "  max_file_store: 10G",
  "  store_dir = /data/nats # the fast disk",
  "}",
  "include ./nats-accounts.conf",
  "",
].join("\r\n");

describe.each([
  ["that baton has written", written],
  ["that an operator has written", byHand],
])("a nats.conf %s", (_what, text) => {
  it("stays as it is while the store has not moved", () => {
    expect(unmanageable(text)).toBeUndefined();
    expect(clientPortIn(text)).toBe(4333);
    expect(configured(text, host, { ...single, generation: 0 }, files)).toBe(text);
  });

  it("gets a new directory below the old one, one name, the routes and separate accounts", () => {
    const changed = configured(text, host, cluster, files);
    expect(storeDirectoryIn(changed)).toMatch(/^\/data\/nats\/generation-1-cluster-\w{8}$/);
    expect(changed.match(/^server_name.*/gm)).toEqual(['server_name: "c1"']);
    expect(changed).toContain('routes: ["nats://[fd00::1]:6222"]');
    expect(changed).toMatch(/include \S*nats-users\.conf/);
    expect(changed.includes("max_file_store: 10G")).toBe(text === byHand);
    expect(configured(changed, host, cluster, files)).toBe(changed);
  });

  it("has only a route on the loopback device after the host has left", () => {
    const among = configured(text, host, { ...cluster, peers: [{ ...host, address: "fd00::2" }, host] }, files);
    expect(withoutPeers(among)).toBe(
      among.replace('"nats://[fd00::2]:6222", ', "").replaceAll("[fd00::1]:6222", "127.0.0.1:6222"),
    );
    expect(withoutPeers(text)).toBe(text);
  });

  it("is the same after a detour through another generation", () => {
    const direct = configured(text, host, single, files);
    expect(configured(configured(text, host, cluster, files), host, single, files)).toBe(direct);
    expect(direct).not.toContain("routes");
  });
});

it("names what a nats.conf lacks", () => {
  expect(unmanageable('jetstream: true\ninclude "nats-users.conf"')).toBe("it has no store_dir");
  expect(unmanageable("jetstream { store_dir: /data }")).toBe("it does not include nats-users.conf");
});

it("reads a control host's token, and no part of it", () => {
  const of = (role: "coordinator" | "tracker") => createToken({ role, name: `c2-${role}` }, keys.route.certificate);
  const token = { name: "c2", coordinator: of("coordinator"), tracker: of("tracker") };
  const text = formatControlToken(token);
  expect(parseControlToken(` ${text}\r\n`)).toEqual(token);
  for (let length = 0; length < text.length; length++) expect(parseControlToken(text.slice(0, length))).toBeUndefined();
});
