/** Makes the IPv4 rule `lookup local` ignore the routes on devices of {@link sourceRouteGroup}, and restores it. */
import { attribute, concatBytes, u8Attribute, u32Attribute, viewOf, walkAttributes } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { kernelProtocol } from "./ownership.ts";
import { familyNumber, routeTables, sourceRouteGroup } from "./rtnetlink.ts";

const message = { create: 32, remove: 33, get: 34 } as const;
const field = { preference: 6, suppressedGroup: 13, suppressedPrefix: 14, table: 15, protocol: 21 } as const;
const localHeader = Uint8Array.of(familyNumber[4], 0, 0, 0, routeTables.local, 0, 0, 1, 0, 0, 0, 0);
const offsetOf = { table: 4, flags: 8 } as const;
const invertFlag = 2;
const unset = 0xffffffff;

export type LocalRuleForm = "plain" | "suppressing";

interface RawRule {
  readonly preference: number;
  /** Undefined unless the rule selects the table local for all packets. */
  readonly form: LocalRuleForm | undefined;
  /** Adds or deletes the rule. */
  readonly request: Uint8Array;
}

export function hasLocalRule(socket: NetlinkSocket, form: LocalRuleForm): boolean {
  return listRawRules(socket).some((rule) => rule.form === form);
}

/** Gives this form to every rule that selects the table local for all packets. The host is never without such a rule. */
export function setLocalRules(socket: NetlinkSocket, form: LocalRuleForm): void {
  const rules = listRawRules(socket);
  const wrong = rules.filter((rule) => rule.form !== undefined && rule.form !== form);
  for (const preference of new Set(wrong.map((rule) => rule.preference))) {
    // The kernel adds a rule after all others of its preference. So these are added again too, and keep their order.
    const old = rules.filter((rule) => rule.preference === preference);
    const local = localRule(preference, form);
    for (const request of new Set(old.map((rule) => (rule.form === undefined ? rule.request : local))))
      add(socket, request);
    // The kernel deletes the first rule that matches. Those for the table local go last, so no other precedes them meanwhile.
    const rank = ({ request }: RawRule): number => Number(request[offsetOf.table] === routeTables.local);
    for (const { request } of old.toSorted((a, b) => rank(a) - rank(b))) {
      const outcome = socket.tryRequest(message.remove, 0, request, `delete rule ${preference}`);
      if (!outcome.ok && outcome.error.errno !== "ENOENT") throw outcome.error;
    }
    // If another program has deleted the old rule meanwhile, the request has matched the new one.
    if (listRawRules(socket).every((rule) => rule.form === undefined)) add(socket, local);
  }
}

function add(socket: NetlinkSocket, request: Uint8Array): void {
  socket.request(message.create, messageFlags.create, request, "replace the rule for the table local");
}

function localRule(preference: number, form: LocalRuleForm): Uint8Array {
  return concatBytes([
    localHeader,
    u32Attribute(field.preference, preference),
    u8Attribute(field.protocol, kernelProtocol),
    ...(form === "suppressing" ? [u32Attribute(field.suppressedGroup, sourceRouteGroup)] : []),
  ]);
}

function listRawRules(socket: NetlinkSocket): readonly RawRule[] {
  const header = new Uint8Array(localHeader.length).fill(familyNumber[4], 0, 1);
  return socket.dump(message.get, header, "list rules").map(({ payload }) => decode(payload));
}

function decode(payload: Uint8Array): RawRule {
  const header = Uint8Array.from(payload.subarray(0, localHeader.length));
  // The other flags report the rule's state.
  viewOf(header).setUint32(offsetOf.flags, viewOf(header).getUint32(offsetOf.flags, true) & invertFlag, true);
  // A listing omits the preference 0, but a request needs it.
  const fields = new Map<number, Uint8Array>([[field.preference, new Uint8Array(4)]]);
  walkAttributes(payload, header.length, payload.length, (type, from, to) => {
    fields.set(type, payload.subarray(from, to));
  });
  const numberOf = (type: number): number => {
    const bytes = fields.get(type);
    return bytes === undefined ? unset : viewOf(bytes).getUint32(0, true);
  };
  const forAll =
    header.every((byte, index) => byte === localHeader[index]) &&
    [...fields.keys()].every((type) => Object.values<number>(field).includes(type)) &&
    numberOf(field.suppressedPrefix) === unset;
  const forms: Readonly<Record<number, LocalRuleForm>> = { [unset]: "plain", [sourceRouteGroup]: "suppressing" };
  return {
    preference: numberOf(field.preference),
    form: forAll ? forms[numberOf(field.suppressedGroup)] : undefined,
    request: concatBytes([header, ...[...fields].map(([type, bytes]) => attribute(type, bytes))]),
  };
}
