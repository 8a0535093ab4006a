/** The page's copy of the cluster, and hooks that ask the server for more. */

import { type Context, createContext } from "preact";
import { useContext, useEffect, useMemo, useState } from "preact/hooks";
import { type ListedAddress, listAddresses } from "../model/addresses.ts";
import { connectionsByOwner, type FleetInstance, fleetOf } from "../model/fleet.ts";
import { emptySnapshot, type Patch, patched, type Session, type Snapshot } from "../model/tables.ts";
import { type Answer, ask, type CallName, follow, type InputOf, type OutputOf, type StreamState } from "./server.ts";
import { type Wording, wordings } from "./wording.ts";

export interface Cluster extends Snapshot {
  readonly source: Session["source"];
  readonly wording: Wording;
  readonly stream: StreamState;
  readonly fleet: readonly FleetInstance[];
  /** Open connections, by instance. */
  readonly counts: ReadonlyMap<string, number>;
  /** By the console's clock. */
  readonly nowMs: number;
  readonly mayAct: boolean;
  /** Whether the data is current. */
  readonly isLive: boolean;
}

export const ClusterContext: Context<Cluster> = createContext(undefined as unknown as Cluster);

const tickMs = 1_000;
/** A call waits for this pause in the typing. */
const typingMs = 150;

export function useCluster(): Cluster {
  return useContext(ClusterContext);
}

/** Follows the server's patches. Only the root of the page uses it. */
export function useFollowedCluster(): Cluster {
  const [{ notes, tables, skewMs }, setKnown] = useState({ ...emptySnapshot, skewMs: 0 });
  const [stream, onState] = useState<StreamState>("open");
  const [, tick] = useState(0);
  useEffect(() => {
    const end = new AbortController();
    const onEvent = (patch: Patch, isFirst: boolean): void =>
      setKnown((known) => ({ ...patched(isFirst ? emptySnapshot : known, patch), skewMs: patch.nowMs - Date.now() }));
    void follow("/api/events", { onEvent, onState }, end.signal);
    const timer = setInterval(() => tick(Date.now()), tickMs);
    return () => {
      end.abort();
      clearInterval(timer);
    };
  }, []);
  const { instances, addresses, floating, remaps, connections } = tables;
  const fleet = useMemo(
    () => fleetOf({ instances, addresses, floating, remaps }, notes.duties),
    [instances, addresses, floating, remaps, notes.duties],
  );
  const counts = useMemo(() => connectionsByOwner(connections), [connections]);
  const isLive = stream === "open" && notes.link?.fault === undefined;
  const { source = "cluster", mayAct = false } = notes.session ?? {};
  return {
    notes,
    tables,
    source,
    wording: wordings[source],
    stream,
    fleet,
    counts,
    isLive,
    nowMs: Date.now() + skewMs,
    mayAct,
  };
}

export function useAddresses(): readonly ListedAddress[] {
  const { addresses, floating, remaps } = useCluster().tables;
  return useMemo(() => listAddresses({ addresses, floating, remaps }), [addresses, floating, remaps]);
}

export interface Asked<T> {
  /** The last answer stays while the next one is awaited, and while the cluster is lost. */
  readonly answer: Answer<T> | undefined;
  /** The answer is that for the present input. */
  readonly isCurrent: boolean;
}

/** Makes a call whenever its input or `trigger` changes, and again every `everyMs`. No call is made while `input` is undefined. */
export function useCall<Name extends CallName>(
  name: Name,
  input: InputOf<Name> | undefined,
  everyMs: number,
  trigger = "",
): Asked<OutputOf<Name>> {
  const key = JSON.stringify(input);
  const [last, setLast] = useState<{ readonly key: string; readonly answer: Answer<OutputOf<Name>> }>();
  const { isLive } = useCluster();
  useEffect(() => {
    if (key === undefined || !isLive) return undefined;
    const end = new AbortController();
    const repeat = async (isFirst: boolean): Promise<void> => {
      const answer = document.hidden && !isFirst ? undefined : await ask(name, JSON.parse(key), end.signal);
      if (end.signal.aborted) return;
      if (answer !== undefined) setLast({ key, answer });
      timer = setTimeout(() => void repeat(false), everyMs);
    };
    let timer = setTimeout(() => void repeat(true), last === undefined ? 0 : typingMs);
    return () => {
      end.abort();
      clearTimeout(timer);
    };
  }, [name, key, everyMs, isLive, trigger]);
  return { answer: key === undefined ? undefined : last?.answer, isCurrent: last !== undefined && last.key === key };
}
