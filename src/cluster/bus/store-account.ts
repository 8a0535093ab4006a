/** Asks nats-server which account a coordinator's connection is in. */

import { z } from "zod";
import { systemClock } from "../../runtime/clock.ts";
import { storeAccount } from "../authority/nats-accounts.ts";
import type { NatsBus } from "./nats.ts";

const timeoutMs = 1_000;
const answerSchema = z.object({
  data: z.object({ account_statz: z.tuple([z.object({ acc: z.literal(storeAccount) })]) }),
});

/** False also if the server does not answer. */
export async function isInStoreAccount(bus: NatsBus): Promise<boolean> {
  try {
    const connection = await bus.connection(systemClock.timeout(timeoutMs));
    // Servers without a connection of this account answer too.
    const answer = await connection.request("$SYS.REQ.ACCOUNT.PING.STATZ", '{"include_unused":true}', {
      timeout: timeoutMs,
    });
    return answerSchema.safeParse(answer.json()).success;
  } catch {
    return false;
  }
}
