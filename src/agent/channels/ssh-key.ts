/**
 * This host's Ed25519 key for channels of kind `ssh`, in the formats of OpenSSH. It identifies the host both as server and as
 * client. The key is created once, and only root can read its file.
 */
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";

const algorithm = "ssh-ed25519";
const keyBytes = 32;
const lineCharacters = 70;
const blockBytes = 8;

/** Returns the public key, 32 bytes in base64. */
export function loadSshKey(file: string): string {
  const saved = readDurableFile(`${file}.pub`)?.trim().split(" ")[1];
  const known = Buffer.from(saved ?? "", "base64").subarray(-keyBytes);
  if (known.length === keyBytes && readDurableFile(file) !== undefined) return known.toString("base64");
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const own = publicKey.export({ format: "der", type: "spki" }).subarray(-keyBytes);
  const seed = privateKey.export({ format: "der", type: "pkcs8" }).subarray(-keyBytes);
  writeDurableFile(file, privateKeyFile(own, seed));
  const key = own.toString("base64");
  writeDurableFile(`${file}.pub`, `${publicKeyLine(key)}\n`);
  return key;
}

/** The key as in `authorized_keys` and `known_hosts`: "ssh-ed25519 AAAA…". */
export function publicKeyLine(key: string): string {
  return `${algorithm} ${publicBlob(Buffer.from(key, "base64")).toString("base64")}`;
}

/** An unencrypted key file (PROTOCOL.key of OpenSSH). */
function privateKeyFile(own: Buffer, seed: Buffer): string {
  const check = randomBytes(4);
  const secret = Buffer.concat([
    check,
    check,
    text(algorithm),
    text(own),
    text(Buffer.concat([seed, own])),
    text("baton"),
  ]);
  const padding = Buffer.from(Array.from({ length: -secret.length & (blockBytes - 1) }, (_, index) => index + 1));
  const content = Buffer.concat([
    Buffer.from("openssh-key-v1\0"),
    text("none"),
    text("none"),
    text(""),
    Buffer.of(0, 0, 0, 1),
    text(publicBlob(own)),
    text(Buffer.concat([secret, padding])),
  ]);
  const lines = content.toString("base64").match(new RegExp(`.{1,${lineCharacters}}`, "g")) ?? [];
  return ["-----BEGIN OPENSSH PRIVATE KEY-----", ...lines, "-----END OPENSSH PRIVATE KEY-----", ""].join("\n");
}

function publicBlob(own: Buffer): Buffer {
  return Buffer.concat([text(algorithm), text(own)]);
}

/** A string with its length before it (RFC 4251). */
function text(value: string | Buffer): Buffer {
  const bytes = Buffer.from(value);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}
