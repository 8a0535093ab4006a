/**
 * Tells the nats-server of this host who may connect: writes a part of its configuration, and makes it read that with
 * SIGHUP. Connections of clients that are still allowed stay open.
 *
 * nats-server 2.9.10 can drop requests during the reload. baton's services repeat theirs within six seconds.
 */
import { randomUUID } from "node:crypto";
import { dirname, join } from "node:path";
import type { Trust } from "../../cluster/authority/identity.ts";
import { addsAccount, type NatsTls, natsConfiguration } from "../../cluster/authority/nats-configuration.ts";
import type { NatsUser } from "../../cluster/authority/nats-permissions.ts";
import type { Clock } from "../../runtime/clock.ts";
import { readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";
import type { Logger } from "../../runtime/log.ts";
import { readPid } from "../../runtime/pid-file.ts";
import { filesWritten } from "../../runtime/small-files.ts";
import type { Admission } from "../control-hosts/admission.ts";

export interface NatsUsersFileOptions {
  /** nats-server's configuration includes this file. */
  readonly file: string;
  readonly pidFile: string;
  readonly tls: NatsTls;
  readonly clock: Clock;
  readonly log: Logger;
}

/** nats-server runs as another user. The file contains no secret. */
const fileMode = 0o644;
const accountsFileName = "nats-accounts.conf";
/** When the signal is repeated for a new account. A busy server takes two signals in quick succession for one. */
const repeatsMs = [250, 5_000];

export class NatsUsersFile {
  readonly #options: NatsUsersFileOptions;
  /** The last text for which nats-server got a signal, and the last one for which the signal failed. */
  #signalled: string | undefined;
  #reported: string | undefined;
  #hasNewAccount = false;

  constructor(options: NatsUsersFileOptions) {
    this.#options = options;
  }

  /** Makes the next `write` send a signal in any case, because another file of nats-server has changed. */
  noteOutdated(): void {
    this.#signalled = undefined;
    this.#reported = "";
  }

  /** `plainAtFirst`: the cluster began without certificates. `admission`: of a control host. Rejects if the disk lacks the files. */
  async write(
    members: readonly NatsUser[],
    { plainAccepted }: Trust,
    plainAtFirst: boolean,
    admission?: Admission,
  ): Promise<void> {
    const { file, pidFile, tls, clock, log } = this.#options;
    const { isOpen = true, hostUsers = [], systemKeys = [], isFirstGeneration = true } = admission ?? {};
    const users = [...(isOpen ? members : []), ...hostUsers];
    const anonymous = plainAccepted ? "everything" : plainAtFirst && isFirstGeneration ? "nothing" : "refused";
    const text = natsConfiguration(users, anonymous, plainAccepted ? undefined : tls, systemKeys);
    if (text === this.#signalled) return;
    // The operator includes this file instead, after moving the streams out of the global account.
    const accountsFile = join(dirname(file), accountsFileName);
    const isAccountsChanged =
      anonymous === "nothing" && this.#replace(accountsFile, natsConfiguration(users, "refused", tls));
    const isChanged = this.#replace(file, text) || isAccountsChanged;
    if (!isChanged && this.#signalled === undefined && this.#reported === undefined) {
      this.#signalled = text;
      return;
    }
    // If the wait fails, the next call must send the signal.
    this.#signalled = undefined;
    this.#reported ??= "";
    await filesWritten(file, accountsFile, tls.keyFile, tls.certificateFile);
    if (text === this.#signalled) return;
    try {
      process.kill(readPid(pidFile), "SIGHUP");
      this.#signalled = text;
      if (this.#hasNewAccount)
        for (const ms of repeatsMs) clock.timeout(ms).addEventListener("abort", () => this.#signalAgain());
      this.#hasNewAccount = false;
      log.info({ users: users.length }, "made nats-server reload its users");
    } catch (error) {
      if (text !== this.#reported)
        log.warn({ error, file }, "could not make nats-server reload its users: run  nats-server --signal reload");
      this.#signalled = undefined;
      this.#reported = text;
    }
  }

  #replace(file: string, text: string): boolean {
    this.#hasNewAccount ||= addsAccount(readOrNothing(file) ?? text, text);
    return replacePublicFile(file, text);
  }

  #signalAgain(): void {
    try {
      process.kill(readPid(this.#options.pidFile), "SIGHUP");
    } catch {
      // The server has stopped, and activates all accounts at its start.
    }
  }
}

/** Returns false if the file has this text already. */
export function replacePublicFile(file: string, text: string): boolean {
  if (text === readOrNothing(file)) return false;
  writeDurableFile(file, text, {
    access: { mode: fileMode, uid: -1, gid: -1 },
    temporary: `${file}.${randomUUID()}.new`,
  });
  return true;
}

export function readOrNothing(file: string): string | undefined {
  try {
    return readDurableFile(file);
  } catch {
    return undefined;
  }
}
