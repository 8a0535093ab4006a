/**
 * What a host stores before it asks to join, and deletes when it has joined. A later command sends the same keys, so a coordinator
 * recognises a join whose answer was lost.
 */
import { randomBytes } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { createKeyPair } from "../../../src/cluster/authority/key-pair.ts";
import { createNatsKey } from "../../../src/cluster/authority/nats-key.ts";
import type { Token } from "../../../src/cluster/authority/token.ts";
import type { HostFiles } from "./host-files.ts";

const attemptSchema = z.object({
  /** The token's id. */
  token: z.string(),
  name: z.string(),
  /** Of the certificate, and for NATS. */
  keys: z.object({ key: z.string(), publicKey: z.string(), natsSeed: z.string(), natsKey: z.string() }),
  /** See JoinRequest in authority.proto. Version 0.7.0 stored none. */
  retrySecret: z.string().default(""),
});
type Attempt = z.infer<typeof attemptSchema>;

const retrySecretBytes = 32;

function attemptFile(files: HostFiles, role: Token["role"]): string {
  return join(files.state, "identity", `${role}.joining`);
}

/** Undefined if this host has not tried to join with the token. */
export function storedAttempt(files: HostFiles, { id, role }: Pick<Token, "id" | "role">): Attempt | undefined {
  try {
    const attempt = attemptSchema.parse(JSON.parse(readFileSync(attemptFile(files, role), "utf8")));
    return attempt.token === id ? attempt : undefined;
  } catch {
    return undefined;
  }
}

/** The stored attempt with this token and name, or a new one. */
export function beginAttempt(files: HostFiles, token: Token): Attempt {
  const stored = storedAttempt(files, token);
  if (stored?.name === token.name) return stored;
  const { seed: natsSeed, publicKey: natsKey } = createNatsKey();
  const attempt = {
    token: token.id,
    name: token.name,
    keys: { ...createKeyPair(), natsSeed, natsKey },
    retrySecret: randomBytes(retrySecretBytes).toString("base64url"),
  };
  writeSecretFile(attemptFile(files, token.role), `${JSON.stringify(attempt)}\n`);
  return attempt;
}

export function endAttempt(files: HostFiles, role: Token["role"]): void {
  rmSync(attemptFile(files, role), { force: true });
}
