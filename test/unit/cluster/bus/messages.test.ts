/** The published schemas describe the messages that the coordinators write. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  auditMessage,
  clusterMessage,
  isKnownClusterEvent,
  jsonSchemaOf,
  publishedSchemas,
} from "../../../../src/cluster/bus/messages.ts";
import { remapMessage, remapToJson } from "../../../../src/core/api/remap-json.ts";
import { repositoryRoot } from "../../../check/files.ts";
import { abortedRemap, cutRemap, drainingRemap, freshRemap, gradualRemap } from "../rpc/remap-samples.ts";

const at = "2026-01-31T12:00:00.000Z";
const names = Object.keys(publishedSchemas) as (keyof typeof publishedSchemas)[];

describe("the schemas of messages on NATS", () => {
  it.each(names)("schemas/%s.schema.json is up to date", async (name) => {
    const file = join(repositoryRoot, "schemas", `${name}.schema.json`);
    await expect(`${JSON.stringify(jsonSchemaOf(name), null, 2)}\n`).toMatchFileSnapshot(file);
  });

  it.each([freshRemap, drainingRemap, gradualRemap, cutRemap, abortedRemap])(
    "names every field of a remap ($phase)",
    (remap) => {
      const published: unknown = JSON.parse(JSON.stringify(remapToJson(remap)));
      expect(remapMessage.parse(published)).toEqual(published);
    },
  );

  it("keeps what an operator's action was about", () => {
    const action = { action: "deadline", at, by: "ops@host", remap: "r1", deadlineMs: null };
    expect(auditMessage.parse(action)).toEqual(action);
  });

  it("tells cluster events of this version from later ones, and drops later fields", () => {
    const event = { event: "shard-serving", at, shard: 7, tracker: "tracker2", epoch: 3 };
    expect(clusterMessage.parse({ ...event, later: true })).toEqual(event);
    expect(["member-joined", "members", "shard-gone", "address-settled"].every(isKnownClusterEvent)).toBe(true);
    expect(isKnownClusterEvent("shard-renamed")).toBe(false);
  });
});
