/** A cluster as the source of the console's data. */
import { callAccess } from "../../../src/cluster/authority/call-access.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import type { Board } from "../board.ts";
import type { Session } from "../model/tables.ts";
import type { Call, Source } from "../source.ts";
import { type CallContext, calls } from "./calls.ts";
import { HostRuns } from "./host-runs.ts";
import { Mirror } from "./mirror.ts";
import { RemapWatch } from "./remap-watch.ts";

const callTimeoutMs = 30_000;

export function clusterSource(
  connection: Omit<CallContext, "mirror" | "hostRuns" | "terms">,
  board: Board,
  person: Subject | undefined,
): Source {
  const mirror = new Mirror(connection, board);
  const hostRuns = new HostRuns(board, connection.clock);
  const bound = (call: Call<unknown, unknown, CallContext>): Call => ({
    ...call,
    async run(input, signal) {
      const terms = { signal, timeoutMs: callTimeoutMs };
      const answer = await call.run(input, { ...connection, mirror, hostRuns, terms });
      if (call.kind === "change") mirror.changed();
      return answer;
    },
  });
  return {
    session: sessionOf(person),
    calls: new Map(Object.entries(calls).map(([name, call]) => [name, bound(call)])),
    run: (signal) => mirror.run(signal).finally(() => hostRuns[Symbol.dispose]()),
    watchRemap: (id, send, signal) => new RemapWatch(connection, mirror, send).run(id, signal),
  };
}

/** Callers of the Unix socket have no role: the coordinator allows them everything. */
function sessionOf(person: Subject | undefined): Session {
  const may = (call: string): boolean => person === undefined || callAccess[call]?.includes(person.role) === true;
  return {
    source: "cluster",
    ...(person && { person }),
    mayAct: may("baton.v1.RemapService/CreateRemap"),
    mayAddHosts: may("baton.v1.AuthorityService/CreateToken"),
  };
}
