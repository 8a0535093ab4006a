/**
 * Reads the elements of nftables sets over netlink (linux/netfilter/nf_tables.h). For a large set, a call of
 * libnftables would take seconds and return a hundred megabytes of text.
 */
import { concatBytes, textAttribute, viewOf, walkAttributes } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { aboutTable, nftHeaderBytes, nftMessage } from "./nft-message.ts";

export const listField = { set: 2, elements: 3 } as const;
/** A list has elements, an element has a key and perhaps a timeout, and a key has a value. */
export const elementField = { element: 1, key: 1, timeout: 4, expiration: 5, expression: 7, value: 1 } as const;

const counterField = { data: 2, bytes: 1, packets: 2 } as const;

export interface SetElement {
  readonly key: Uint8Array;
  /** Since it was added or renewed, if it has a timeout of its own. */
  readonly ageMs: number;
  /** 0 if it has none, or that of its set. */
  readonly timeoutMs: number;
  /** Undefined if it does not expire. */
  readonly remainingMs: number | undefined;
  /** Of its counter, if it has one. */
  readonly packets: number;
  readonly bytes: number;
}

/**
 * Yields the key of each element of a set of a table: "inet baton", or "baton" for short. The caller may do other work between the steps. If the
 * set changes meanwhile, elements may be missing or occur twice. `netlink` must not be used otherwise until the
 * generator ends.
 * @throws KernelError ENOENT if there is no such set
 */
export function* streamSetKeys(netlink: NetlinkSocket, table: string, set: string): Generator<Uint8Array> {
  for (const { key } of streamSetElements(netlink, table, set)) yield key;
}

/** Like {@link streamSetKeys}. */
export function* streamSetElements(netlink: NetlinkSocket, table: string, set: string): Generator<SetElement> {
  const request = concatBytes([
    aboutTable(table.includes(" ") ? table : `inet ${table}`),
    textAttribute(listField.set, set),
  ]);
  for (const { payload } of netlink.stream(nftMessage.getElements, request, `list the elements of set ${set}`))
    yield* elementsOf(payload);
}

/** Returns the elements in one message of the kernel's answer, and skips malformed ones. */
function elementsOf(payload: Uint8Array): SetElement[] {
  const elements: SetElement[] = [];
  const view = viewOf(payload);
  const within = (start: number, end: number, wanted: number, visit: (start: number, end: number) => void) =>
    void walkAttributes(payload, start, end, (type, from, to) => type === wanted && visit(from, to));
  within(nftHeaderBytes, payload.length, listField.elements, (listStart, listEnd) =>
    within(listStart, listEnd, elementField.element, (start, end) => {
      let key: Uint8Array | undefined;
      let timeoutMs = 0;
      let remainingMs: number | undefined;
      let packets = 0;
      let bytes = 0;
      walkAttributes(payload, start, end, (type, from, to) => {
        if (type === elementField.key)
          within(from, to, elementField.value, (keyStart, keyEnd) => {
            key = payload.subarray(keyStart, keyEnd);
          });
        else if (type === elementField.expression)
          within(from, to, counterField.data, (dataStart, dataEnd) =>
            walkAttributes(payload, dataStart, dataEnd, (field, at, until) => {
              if (until - at !== 8) return;
              if (field === counterField.packets) packets = Number(view.getBigUint64(at));
              else if (field === counterField.bytes) bytes = Number(view.getBigUint64(at));
            }),
          );
        else if (type === elementField.timeout && to - from === 8) timeoutMs = Number(view.getBigUint64(from));
        else if (type === elementField.expiration && to - from === 8) remainingMs = Number(view.getBigUint64(from));
      });
      const ageMs = timeoutMs - (remainingMs ?? 0);
      if (key !== undefined) elements.push({ key, ageMs, timeoutMs, remainingMs, packets, bytes });
    }),
  );
  return elements;
}
