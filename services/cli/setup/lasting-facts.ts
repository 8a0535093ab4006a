/** The addresses that a configuration of this host may name. */
import { z } from "zod";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { findKeepalived, readKeepalived } from "../../../src/floating/keepalived/host-source.ts";
import { hasSetting, loadConfig } from "../../../src/runtime/config.ts";
import { addressField } from "../../../src/runtime/config-fields.ts";
import { type HostFacts, readHostFacts, withoutVirtual } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, type HostFiles } from "./host-files.ts";

/**
 * This host's network without the floating addresses of baton and keepalived, which it may lose at any time.
 * @param chosen the address that the operator has named as this host's
 */
export function lastingFacts(files: HostFiles, named: readonly string[], chosen = ""): HostFacts {
  const virtual = readKeepalived(findKeepalived())
    .addresses.map(({ address }) => address)
    .filter((address) => address !== parseIpAddress(chosen));
  const facts = withoutVirtual(readHostFacts([...named, chosen]), virtual);
  const file = configFile(files, "agent");
  if (!hasSetting(file, "floating")) return facts;
  const loaded = loadConfig(z.looseObject({ floating: z.array(z.looseObject({ address: addressField })) }), file, {});
  if (!loaded.ok) throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"), `correct ${file}`);
  const floating = new Set(loaded.value.floating.map(({ address }) => address));
  return { ...facts, addresses: facts.addresses.filter(({ address }) => !floating.has(address)) };
}
