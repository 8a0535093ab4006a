/** Writes an identity as the files that other gRPC and NATS clients read, and prints their settings. */
import { join, resolve } from "node:path";
import { type Identity, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { publicKeyOfSeed } from "../../../src/cluster/authority/nats-key.ts";
import { inboxOf } from "../../../src/cluster/authority/nats-permissions.ts";
import { table } from "../render/table.ts";
import type { Terminal } from "../terminal.ts";

const labels = {
  identity: "BATON_IDENTITY",
  ca: "CA",
  certificate: "certificate",
  key: "key",
  natsSeed: "NATS nkey",
  natsPublicKey: "NATS public key",
  natsInboxPrefix: "NATS inbox prefix",
  natsServers: "NATS servers",
} as const;

export type ClientSettings = { readonly [Setting in keyof typeof labels]?: string };

export function writeKeyFile(directory: string, name: string, text: string): string {
  const file = join(resolve(directory), name);
  writeSecretFile(file, text);
  return file;
}

export function writeKeyFiles({ content, pem, subject }: Identity, directory: string): ClientSettings {
  const writePem = (name: string, text: string): string => writeKeyFile(directory, name, `${text.trim()}\n`);
  const { certificate, key, natsSeed } = content;
  return {
    ca: writePem("ca.pem", pem.ca),
    certificate: writePem("cert.pem", certificate),
    key: writePem("key.pem", key),
    ...(natsSeed !== undefined && {
      // Some clients refuse a seed that ends with a newline.
      natsSeed: writeKeyFile(directory, "nats.nk", natsSeed),
      natsPublicKey: publicKeyOfSeed(natsSeed),
      ...(subject.role !== "collect" && { natsInboxPrefix: inboxOf(subject) }),
    }),
  };
}

export function printSettings(terminal: Terminal, settings: ClientSettings, isJson: boolean | undefined): void {
  const rows = Object.entries(settings).map(([setting, value]) => [labels[setting as keyof typeof labels], value]);
  if (isJson) terminal.json(settings);
  else terminal.lines(table(["SETTING", "VALUE"], rows));
}
