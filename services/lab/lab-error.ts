/** Errors of the lab, and the commands that their messages recommend. */
import { fromSource } from "../../src/runtime/installation.ts";

export const labCommand: string = fromSource ? "npm run lab --" : "baton lab";

/** Installs the programs that a lab needs. */
export const installCommand: string = fromSource
  ? "sh bin/setup lab"
  : "apt-get install curl iproute2 iputils-ping keepalived libnftables1 nats-server nftables";

/** An error that the user of the lab can fix. The message names the cause and the next step. */
export class LabError extends Error {
  override readonly name = "LabError";
}
