/** Writes the setting `hosting` into the configurations of a host's services. */
import { type Document, isMap } from "yaml";
import { z } from "zod";
import { ownHost, seedsOf } from "../../../src/agent/hosting/config.ts";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { configFile, type HostFiles } from "./host-files.ts";

const texts = z.array(z.string()).default([]);
const placesSchema = z.object({ privateAddresses: texts, coordinators: texts, trackers: texts });

/** Each service's part in a cluster whose instances host the shards. */
const parts: Readonly<Record<NodeRole, (document: Document) => void>> = {
  coordinator: (document) => document.set("hosting", true),
  tracker: (document) => document.set("hosting", "reserve"),
  agent: (document) => setAgentHosting(document, true),
  gateway: () => undefined,
};

/** A service that has the setting keeps it. */
export function inheritHosting(files: HostFiles, role: NodeRole): void {
  const file = configFile(files, role);
  const document = readConfigDocument(file);
  if (document.has("hosting")) return;
  parts[role](document);
  writeConfigDocument(file, document);
}

export function writeAgentHosting(files: HostFiles, isOn: boolean): void {
  const file = configFile(files, "agent");
  const document = readConfigDocument(file);
  setAgentHosting(document, isOn);
  writeConfigDocument(file, document);
}

/** An existing section keeps its other settings. A new one avoids the ports of a control host. */
export function setAgentHosting(document: Document, isOn: boolean): void {
  const present = document.get("hosting");
  if (isMap(present)) {
    present.set("enabled", isOn);
    if (isOn) present.delete("readiness");
  } else if (!isOn || present === true || present === "closed") document.set("hosting", isOn);
  else {
    const places = placesSchema.parse(document.toJS());
    const host = ownHost(places);
    const gossip = { listen: `${host}:${ports.hostedGossip}`, seeds: seedsOf(places) };
    document.set("hosting", document.createNode({ listen: [`${host}:${ports.hostedTracker}`], gossip }));
  }
}
