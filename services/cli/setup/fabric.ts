import { formatPrefix, type Prefix, parsePrefix, prefixContains } from "../../../src/core/flow/address.ts";
import { readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { fabricPrefixesMax, overlap } from "../config/fabric.ts";
import type { HostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, type HostFiles } from "./host-files.ts";
import { lastingFacts } from "./lasting-facts.ts";

/** This host's network, with only its addresses within the prefixes of `--fabric`. */
export function withinOption(facts: HostFacts, fabric: readonly Prefix[]): HostFacts {
  const addresses = facts.addresses.filter(({ address }) => fabric.some((prefix) => prefixContains(prefix, address)));
  if (addresses.length > 0) return { ...facts, addresses };
  throw new CommandFailed(
    exitCodes.wrongUsage,
    `this host has no address within --fabric ${fabric.map(formatPrefix).join(",")}`,
    `it has ${facts.addresses.map(({ address, device }) => `${address} (${device})`).join(", ") || "none"}`,
  );
}

/** `outside`: the public addresses. */
export function checkFabric(fabric: readonly Prefix[], outside: readonly Prefix[]): void {
  const next = "name the networks of the cluster's hosts with --fabric";
  if (fabric.length > fabricPrefixesMax)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `the fabric has ${fabric.length} prefixes, and at most ${fabricPrefixesMax} are possible`,
      next,
    );
  const wrong = fabric.find((prefix) => prefix.length === 0 || outside.some((other) => overlap(prefix, other)));
  if (wrong !== undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `the fabric ${formatPrefix(wrong)} would contain public addresses`,
      next,
    );
}

/** The configuration keeps its other settings and its comments. */
export function changeFabric(files: HostFiles, fabric: readonly Prefix[]): void {
  const file = configFile(files, "coordinator");
  const texts = fabric.map(formatPrefix);
  const document = readConfigDocument(file);
  const listed: unknown[] = [document.toJS()?.publicPrefixes].flat();
  checkFabric(
    fabric,
    listed.flatMap((text) => parsePrefix(String(text)) ?? []),
  );
  withinOption(lastingFacts(files, texts), fabric);
  document.set("fabric", texts);
  writeConfigDocument(file, document);
}
