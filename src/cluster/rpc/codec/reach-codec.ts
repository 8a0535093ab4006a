/** Converts needs and broken paths. The readers leave out the kinds of a later version, and throw a FieldFault. */

import { neededServices, pathFaults, type Unreached } from "../../../core/api/reach.ts";
import { type Need, needsOfKindMax } from "../../../core/reach/needs.ts";
import type { BrokenPath } from "../../../core/reach/table.ts";
import type * as proto from "../../gen/baton/v1/reach.ts";
import { requestsMax } from "../limits.ts";
import { readInteger, readList, readText } from "./fields.ts";

const roundsMax = 1_000_000;

export function needsToProto(needs: readonly Need[] = []): proto.Need[] {
  return needs.map(({ hosted = "", ...need }) => ({ ...need, hosted }));
}

export function readNeeds(messages: readonly proto.Need[]): { readonly needs?: readonly Need[] } {
  const needs = readList("needs", messages, neededServices.length * needsOfKindMax, (message, field): Need[] => {
    const { service, hosted } = message;
    if (service !== "tracker" && service !== "coordinator") return [];
    const endpoint = readText(`${field}.endpoint`, message.endpoint);
    const rounds = readInteger(`${field}.rounds`, message.rounds, 1, roundsMax);
    return [{ service, endpoint, rounds, ...((hosted === "idle" || hosted === "assigned") && { hosted }) }];
  }).flat();
  return needs.length > 0 ? { needs } : {};
}

export function readUnreached(messages: readonly proto.Unreached[]): readonly Unreached[] {
  return readList("unreached", messages, requestsMax, (message, field) => {
    return known({ ...message, endpoint: readText(`${field}.endpoint`, message.endpoint) });
  }).flat();
}

export function brokenPathsFromProto(messages: readonly proto.BrokenPath[]): readonly BrokenPath[] {
  return messages.flatMap(known);
}

function known<T extends proto.Unreached>(message: T): (T & Unreached)[] {
  const service = neededServices.find((one) => one === message.service);
  const fault = pathFaults.find((one) => one === message.fault);
  return service === undefined || fault === undefined ? [] : [{ ...message, service, fault }];
}
