/** Creates, lists, revokes and redeems the tokens with which many agents join. admissions.ts decides about each join. */
import { randomBytes } from "node:crypto";
import {
  formatReusableToken,
  type ReusableTerms,
  type ReusableTokenView,
} from "../../cluster/authority/reusable-token.ts";
import type { Subject } from "../../cluster/authority/role.ts";
import { createToken, hashSecret } from "../../cluster/authority/token.ts";
import type { AdmissionRequest, ClusterSettings } from "../../cluster/rpc/server/authority-server.ts";
import type { CreatedReusableToken, ReusableTokenApi } from "../../cluster/rpc/server/reusable-token-server.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import { SerialQueue } from "../requests/serial-queue.ts";
import { type AccessStore, notRead } from "./access-store.ts";
import { countedAdmissions, judgeJoin, nextAdmissionKey, tokenState } from "./admissions.ts";
import type { AccessRecords, RecordOf } from "./records.ts";
import type { SigningKeys } from "./signing-keys.ts";
import type { Tokens } from "./tokens.ts";

/** The names in the inventory. Undefined: they are not known, or may be outdated after a restore. */
export type StoredNodes = () => Pick<ReadonlySet<string>, "has"> | undefined;

export interface ReusableTokensOptions {
  readonly keys: SigningKeys;
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create" | "isRead">;
  readonly tokens: Pick<Tokens, "authenticate" | "refuse">;
  readonly storedNodes: StoredNodes;
  readonly settings: () => ClusterSettings;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
}

const idBytes = 8;
/** How long a join competes with those at other coordinators. The joining host waits for 15 s. */
const competeMaxMs = 10_000;
/** Time for the watch to bring the admission that another coordinator has stored. */
const catchUpMs = 20;

export class ReusableTokens implements ReusableTokenApi {
  readonly #options: ReusableTokensOptions;
  readonly #joins = new SerialQueue();

  constructor(options: ReusableTokensOptions) {
    this.#options = options;
  }

  async create({ lifetimeMs, ...terms }: ReusableTerms, by: string): Promise<Result<CreatedReusableToken>> {
    const { keys, store, settings, audit, clock } = this.#options;
    const { prefix, limit, forgetAfterMs } = terms;
    const { id, secret, authority } = createToken({ role: "agent", name: prefix }, keys.current.certificate);
    const expiresAtMs = clock.nowMs() + lifetimeMs;
    const record = { prefix, limit, forgetAfterMs, expiresAtMs, by, secretHash: hashSecret(secret) };
    const created = await store.create(`reusable.${id}`, record satisfies RecordOf<"reusable">);
    if (!created.ok) return created;
    audit("reusable-token-created", { token: id, prefix, limit: String(limit), by });
    const token = formatReusableToken({ prefix, id, secret, authority });
    return accept({ id, token, expiresAtMs, endpoints: settings().coordinators });
  }

  /** By prefix. */
  async list(): Promise<Result<readonly ReusableTokenView[]>> {
    const { records, store, clock } = this.#options;
    if (!store.isRead) return notRead;
    const admitted = Map.groupBy(countedAdmissions(records), ({ token }) => token);
    const views = records.all("reusable").map(([id, { prefix, limit, forgetAfterMs, expiresAtMs, by }]) => ({
      ...{ id, prefix, limit, forgetAfterMs, expiresAtMs, createdBy: by },
      state: tokenState(records, id, clock.nowMs()),
      hosts: (admitted.get(id) ?? []).map(({ name }) => name).sort(),
    }));
    return accept(views.sort((a, b) => a.prefix.localeCompare(b.prefix) || a.expiresAtMs - b.expiresAtMs));
  }

  async revoke(id: string, by: string): Promise<Result<void>> {
    const { records, store, audit, clock } = this.#options;
    const token = records.get("reusable", id);
    if (token === undefined)
      return store.isRead
        ? refuse("UNKNOWN_MEMBER", "no reusable token has this id:  baton nodes tokens  lists them")
        : notRead;
    const revoked = await store.create(`used.${id}`, { atMs: clock.nowMs() });
    if (!revoked.ok) return revoked;
    if (revoked.value === "created") audit("reusable-token-revoked", { token: id, prefix: token.prefix, by });
    return accept(undefined);
  }

  /** Stores the admission of the host, and returns whom the token admits. */
  async redeem(request: AdmissionRequest, token: RecordOf<"reusable">): Promise<Result<Subject>> {
    const { tokens, clock } = this.#options;
    const refusal = tokens.authenticate(request, token.secretHash);
    if (refusal !== undefined) return refusal;
    const endMs = clock.monotonicMs() + competeMaxMs;
    return await this.#joins.take(async () => {
      while (clock.monotonicMs() < endMs) {
        const result = await this.#admit(request, token);
        if (result !== "overtaken") return result;
        await new Promise<void>((resolve) => clock.after(catchUpMs, resolve));
      }
      return refuse("STORE_UNAVAILABLE", "many hosts are joining at once; try again");
    });
  }

  async #admit(
    { token, name = "", natsKey, publicKey }: AdmissionRequest,
    { forgetAfterMs }: RecordOf<"reusable">,
  ): Promise<Result<Subject> | "overtaken"> {
    const { records, store, tokens, storedNodes, clock } = this.#options;
    const nodes = storedNodes();
    if (!store.isRead || nodes === undefined)
      return refuse("STORE_UNAVAILABLE", "this coordinator does not know yet which hosts the cluster has; try again");
    const applicant = { token, name, natsKey, keyHash: hashSecret(publicKey) };
    const atMs = clock.nowMs();
    const verdict = judgeJoin(records, nodes, applicant, atMs);
    if (verdict.kind === "refused") return tokens.refuse(token, verdict.reason, "token");
    if (verdict.kind === "used-keys")
      return tokens.refuse(token, "an earlier join has used these keys: join with new ones", "revoked");
    if (verdict.kind === "new") {
      const admission = { ...applicant, id: randomBytes(idBytes).toString("hex"), forgetAfterMs, atMs };
      const created = await store.create(nextAdmissionKey(records), admission satisfies RecordOf<"admission">);
      if (!created.ok) return created;
      if (created.value === "taken") return "overtaken";
    }
    return accept({ role: "agent", name });
  }
}
