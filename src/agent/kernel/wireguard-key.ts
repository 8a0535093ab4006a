/** This host's WireGuard key. It is created once, and only root can read its file. */

import { createWireguardKeys, type WireguardKeys, wireguardKeysOf } from "../../host/kernel/devices/wireguard.ts";
import { readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";

export function loadWireguardKeys(file: string): WireguardKeys {
  const saved = Buffer.from(readDurableFile(file) ?? "", "base64");
  // A damaged file is replaced: coordinators tell other instances the new key.
  if (saved.length === 32) return wireguardKeysOf(saved);
  const keys = createWireguardKeys();
  writeDurableFile(file, `${Buffer.from(keys.private).toString("base64")}\n`);
  return keys;
}
