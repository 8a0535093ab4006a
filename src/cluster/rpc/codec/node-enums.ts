/** Like enums.ts, for the messages between nodes and coordinators. Commands don't load those. */

import type { Egress as EgressWord } from "../../../core/node/state.ts";
import type { NodeKind as NodeKindWord } from "../../../core/node/status.ts";
import { Egress, NodeKind } from "../../gen/baton/v1/node.ts";

export const nodeKinds: Record<NodeKindWord, NodeKind> = { agent: NodeKind.AGENT, gateway: NodeKind.GATEWAY };

export const egressKinds: Record<EgressWord["kind"], Egress> = {
  normal: Egress.NORMAL,
  armed: Egress.ARMED,
  channel: Egress.CHANNEL,
  direct: Egress.DIRECT,
  relay: Egress.RELAY,
  relayed: Egress.RELAYED,
};
