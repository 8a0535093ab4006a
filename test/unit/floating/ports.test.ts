import { describe, expect, it } from "vitest";
import type { PortOptions } from "../../../services/cli/floating/port-options.ts";
import { choosePorts, portArguments } from "../../../services/cli/floating/ports.ts";
import { allPorts, parsePortRange } from "../../../src/core/flow/port-range.ts";
import { floatingFields } from "../../../src/floating/config.ts";
import { kindOf } from "../../../src/host/databases/kinds.ts";
import type { DatabaseSearch } from "../../../src/host/databases/search.ts";
import { isFollowed, leftOut } from "../../../src/host/dataplane/floating/ports.ts";

const entryWith = (fields: object) =>
  floatingFields.floating.element.parse({ address: "10.0.1.100", peers: ["10.0.1.12"], ...fields });

describe("the ports of a floating address", () => {
  it.each(["", "0", "65536", "9-8", "1-", "-1", "1.5", "sctp/1", "tcp/1/udp", "http"])("can't be %j", (text) => {
    expect(parsePortRange(text)).toBeUndefined();
    expect(() => entryWith({ ports: [text] })).toThrow("a port from 1 to 65535");
  });

  it("are all followed by default", () => {
    expect(leftOut([entryWith({})], "ip daddr", "dport")).toEqual([]);
  });

  it("are followed if ports includes them and except does not", () => {
    const entry = entryWith({ ports: [53, "100-200/TCP", "tcp/150-300"], except: ["tcp/120", "290-400"] });
    expect(leftOut([entry], "ip saddr", "sport")).toEqual([
      "ip saddr 10.0.1.100 tcp sport { 0-52, 54-99, 120, 290-65535 }",
      "ip saddr 10.0.1.100 udp sport { 0-52, 54-65535 }",
    ]);
    const ports = [53, 99, 100, 120, 289, 290];
    expect(ports.filter((port) => isFollowed(entry, "tcp", port))).toEqual([53, 100, 289]);
    expect(ports.filter((port) => isFollowed(entry, "udp", port))).toEqual([53]);
  });

  const search: DatabaseSearch = {
    ports: [{ server: "Redis", port: 6379, family: 4, address: undefined }],
    hasPublishedPorts: false,
  };
  it.each<[object, PortOptions, string]>([
    [{}, {}, "--except tcp/6379"],
    [{}, { ports: ["443"] }, "--ports 443"],
    [{}, { ports: ["6000-7000"] }, "--ports 6000-7000 --except tcp/6379"],
    [{ except: ["tcp/6379", 22] }, { ports: [allPorts, "6379"] }, "--ports all,6379 --except 22"],
    [{ ports: [6379], affinity: "client" }, {}, "--ports 6379 --affinity client"],
    [{ ports: [6379] }, { ports: [allPorts] }, "--ports all --except tcp/6379"],
    [
      { ports: [80], except: [22], affinity: "client" },
      { except: [], affinity: "none" },
      "--ports 80 --except none --affinity none",
    ],
  ])("change beside Redis from %j with %j to %s", (earlier, given, expected) => {
    expect(portArguments(choosePorts(entryWith(earlier), given, search).entry, given).join(" ")).toBe(expected);
  });
});

it.each([
  ["mongod", "mongod", "MongoDB"],
  ["mongos", "mongos", undefined],
  ["redis-sentinel", "redis-sentinel *:26379 [sentinel]", undefined],
  ["valkey-server", "valkey-server *:26379 [sentinel]", undefined],
  ["valkey-server", "valkey-server /etc/sentinel/primary.conf", "Valkey"],
])("takes the program %s with the command line %j for %s", (program, commandLine, name) => {
  expect(kindOf(program, () => commandLine)?.name).toBe(name);
});
