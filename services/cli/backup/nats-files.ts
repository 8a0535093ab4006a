/** Writes the configuration of a restored host's single NATS server. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { storeAccount } from "../../../src/cluster/authority/nats-accounts.ts";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { withReloadCheck } from "../../../src/cluster/authority/reload-check.ts";
import { namesIn } from "../../../src/cluster/authority/server-names.ts";
import { issueNatsKeys } from "../../../src/coordinator/authority/enrolment.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import type { HostFacts } from "../config/host-facts.ts";
import { draftedText, type HostFiles, natsFiles } from "../setup/host-files.ts";
import { natsConfFile, natsConfText } from "../setup/nats-server.ts";
import type { SavedHost } from "./archive.ts";
import type { Credentials } from "./credentials.ts";

export interface NatsPlan {
  readonly files: HostFiles;
  readonly saved: NonNullable<SavedHost["nats"]>;
  /** With this host's address in the fabric only. */
  readonly facts: HostFacts;
  /** Names and addresses under which clients reach the server. */
  readonly places: readonly string[];
  readonly credentials: Credentials | undefined;
  readonly nowMs: number;
}

/** The account of the streams. Undefined: the global one, because members without a certificate must reach them. */
export function accountOf(credentials: Credentials | undefined, nowMs: number): string | undefined {
  const trust = credentials?.records.trust("coordinator", credentials.keys.plainAccepted, nowMs);
  return trust === undefined || trust.plainAccepted ? undefined : storeAccount;
}

export async function writeNatsFiles(plan: NatsPlan): Promise<void> {
  const { files, saved, facts, credentials } = plan;
  const draft = draftedText("nats", facts, {}).replace(/^(listen: ".*:)\d+/m, `$1${saved.port}`);
  const text =
    credentials === undefined
      ? draft.replace("/var/lib/baton/nats", join(files.state, "nats"))
      : natsConfText(files, draft).replace("nats-users.conf", await writeAccess(plan, credentials));
  const file = natsConfFile(files);
  replaceDurableFile(file, text);
  if (saved.configuration !== undefined && saved.configuration !== text)
    writeSecretFile(`${file}.saved`, saved.configuration);
}

/** Returns the name of the file that nats.conf includes. */
async function writeAccess({ files, saved, places, nowMs }: NatsPlan, credentials: Credentials): Promise<string> {
  const { keys, records } = credentials;
  const { tls, setting } = natsFiles(files);
  const earlier = saved.certificate === undefined ? [] : namesIn(saved.certificate);
  const { certificate, key } = await issueNatsKeys(keys, [...places, ...earlier], nowMs);
  writeFileSync(tls.certificateFile, certificate);
  writeSecretFile(tls.keyFile, key);
  const users = withReloadCheck(records.natsUsers(nowMs), keys.key);
  const isClosed = accountOf(credentials, nowMs) !== undefined;
  const text = natsConfiguration(users, isClosed ? "refused" : "everything", isClosed ? tls : undefined);
  // The coordinator of a cluster that began without certificates keeps the accounts in a file of their own.
  const included = isClosed && records.has("closed.1") ? "nats-accounts.conf" : "nats-users.conf";
  writeFileSync(join(files.configuration, included), text);
  writeFileSync(setting.natsUsersFile, text);
  return included;
}
