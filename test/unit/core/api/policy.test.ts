/** The table of a policy's options, and the forms that follow from it. */
import { join } from "node:path";
import { loadSync } from "@grpc/proto-loader";
import { describe, expect, it } from "vitest";
import { RemapPolicy, RemapPolicyRequest } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { policyRequestToProto, policyToProto, readPolicy } from "../../../../src/cluster/rpc/codec/policy-codec.ts";
import type { Option, Wire } from "../../../../src/core/api/option.ts";
import {
  defaultPolicy,
  optionEntries,
  optionsToConfirm,
  policyFrom,
  policyMessage,
  policyOfMessage,
  policyRefusals,
  policyToJson,
  storedPolicy,
} from "../../../../src/core/api/policy.ts";
import { repositoryRoot } from "../../../check/files.ts";

interface Field {
  readonly name: string;
  readonly type: string;
  readonly typeName: string;
  readonly label: string;
  readonly proto3Optional?: boolean;
}

const definitions = loadSync("baton/v1/remap.proto", { includeDirs: [join(repositoryRoot, "proto")] });
const describedAs = <T>(name: string): T => (definitions[`baton.v1.${name}`] as { type: T }).type;

/** As in the proto file, without `optional`. */
function declarationOf({ label, type, typeName }: Field): string {
  return `${label === "LABEL_REPEATED" ? "repeated " : ""}${typeName || type.replace("TYPE_", "").toLowerCase()}`;
}

const kinds: Record<Exclude<Wire["kind"], "enum">, { readonly declaration: string; readonly sample: unknown }> = {
  duration: { declaration: "uint64", sample: 0 },
  integer: { declaration: "uint32", sample: 0 },
  flag: { declaration: "bool", sample: true },
  udp: { declaration: "UdpPolicy", sample: { idleMs: 5_000, flows: "move", exceptPorts: [123] } },
  ports: { declaration: "repeated string", sample: ["tcp/443", "udp/443"] },
  checks: { declaration: "repeated string", sample: ["tcp:5432", "http:80/up", "replica"] },
};

/** A value that is not the default. */
function sampleOf({ type: { wire }, default: usual }: Option): unknown {
  if (wire.kind === "enum") return wire.words.find((word) => word !== usual);
  return wire.kind === "flag" ? usual !== true : kinds[wire.kind].sample;
}

const unusual = policyFrom((_name, option) => sampleOf(option));

describe("the options of a policy", () => {
  it.each(["RemapPolicy", "RemapPolicyRequest"])("are the fields of %s in the proto file", (message) => {
    const inProto = describedAs<{ field: Field[] }>(message).field.map((field) => [field.name, declarationOf(field)]);
    const inTable = optionEntries.map(([name, { type }]) => [
      name,
      type.wire.kind === "enum" ? type.wire.name : kinds[type.wire.kind].declaration,
    ]);
    if (message === "RemapPolicy") inTable.push(["allChecks", kinds.checks.declaration]);
    expect(Object.fromEntries(inProto)).toEqual(Object.fromEntries(inTable));
  });

  it("have the words of the enums in the proto file", () => {
    for (const [, { type }] of optionEntries) {
      if (type.wire.kind !== "enum") continue;
      const { name, words, absent } = type.wire;
      const prefix = `${name.replace(/(?<=.)[A-Z]/g, "_$&").toUpperCase()}_`;
      const values = describedAs<{ value: { name: string }[] }>(name).value;
      const inProto = values.map((value) => value.name.replace(prefix, "").toLowerCase());
      expect(inProto.sort()).toEqual(["unspecified", ...words, ...(absent === undefined ? [] : [absent])].sort());
    }
  });

  it("keep their values on the wire, in the store and in JSON", () => {
    expect(Object.keys(unusual)).toHaveLength(optionEntries.length);
    const answer = RemapPolicy.decode(RemapPolicy.encode(policyToProto(unusual)).finish());
    const request = RemapPolicyRequest.decode(RemapPolicyRequest.encode(policyRequestToProto(unusual)).finish());
    expect([readPolicy(answer), readPolicy(request)]).toEqual([unusual, unusual]);
    expect(storedPolicy.parse(JSON.parse(JSON.stringify(unusual)))).toEqual(unusual);
    expect(policyOfMessage(policyMessage.parse(policyToJson(unusual)))).toEqual(unusual);
  });

  it("stay absent on the wire unless they were requested, which needs `optional` before a number or a bool", () => {
    const answer = RemapPolicy.decode(RemapPolicy.encode(policyToProto(defaultPolicy)).finish());
    const request = RemapPolicyRequest.decode(RemapPolicyRequest.encode(policyRequestToProto({})).finish());
    expect([readPolicy(answer), readPolicy(request)]).toEqual([defaultPolicy, defaultPolicy]);
  });

  it("have no further default, which records and messages of earlier versions would lack", () => {
    expect(defaultPolicy).toEqual({
      onDeadline: "wait",
      lingerMs: 10_000,
      unknown: "follow",
      returnPath: "channel",
      channel: "auto",
      follow: true,
      offlineSource: false,
    });
  });

  it("are refused beyond their limits, each by its name", () => {
    expect(policyRefusals({ deadlineMs: 2_592_000_000, lingerMs: 3_600_000 })).toEqual([]);
    expect(policyRefusals({ deadlineMs: 2_592_000_001, lingerMs: 3_600_001 })).toEqual([
      { code: "INVALID_ARGUMENT", message: "deadline must be at most 2592000000 ms, not 2592000001" },
      { code: "INVALID_ARGUMENT", message: "linger must be at most 3600000 ms, not 3600001" },
    ]);
  });

  it("must be confirmed by the coordinator if it would do harm to ignore them", () => {
    expect(optionsToConfirm({ ...defaultPolicy, deadlineMs: 1, clientAffinityMs: 1, ports: [] })).toEqual([]);
    expect(optionsToConfirm({ steer: "source", ports: ["tcp/443"] })).toEqual(["steer", "ports"]);
  });
});
