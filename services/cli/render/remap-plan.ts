/** Says in sentences what a remap will do. Options that have their default and rarely matter are left out. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import type { OnDeadline, OptionName, UnknownPolicy } from "../../../src/core/api/policy.ts";
import type { RemapPreview } from "../../../src/core/api/remap.ts";
import type { UdpPolicy } from "../../../src/core/api/udp-policy.ts";

type Plan = Pick<RemapPreview, "source" | "target" | "policy">;
type Sentence = (plan: Plan) => string | false | undefined;

const atDeadline: Readonly<Record<OnDeadline, string>> = {
  cut: "baton resets the connections that are left",
  wait: "the remap is overdue, but baton resets nothing",
  keep: "you can end the remap with baton remaps release",
};

const ofUnknown: Readonly<Record<UnknownPolicy, string | undefined>> = {
  follow: undefined,
  drop: "drops packets of connections",
  reset: "resets connections",
};

/** In the order of the output. Undefined: another line of the preview has the option. */
const sentences: Readonly<Record<OptionName, Sentence | undefined>> = {
  ports: undefined,
  channel: undefined,
  onDeadline: undefined,
  checks: ({ target, policy: { checks } }) => checks && `First, ${checks.join(" and ")} must pass at ${target}.`,
  skipChecks: ({ policy }) => policy.skipChecks && "baton skips the address's own checks.",
  skipSegmentProof: ({ target, policy }) =>
    (policy.skipSegmentProof || policy.skipChecks) && `baton does not test that ${target} is on the clients' network.`,
  sharePercent: ({ target, policy: { sharePercent, rampMs } }) => {
    const percent = sharePercent ?? (rampMs ? 0 : 100);
    return percent === 100
      ? `New connections go to ${target}.`
      : `At first, ${percent}% of the new connections go to ${target}.`;
  },
  rampMs: ({ policy: { rampMs, sharePercent = 100 } }) =>
    rampMs
      ? `That share rises to 100% within ${formatDuration(rampMs)}.`
      : sharePercent < 100 && "The remap stays open until you raise that share to 100%.",
  steer: ({ policy }) => policy.steer && "The gateways stay as they are, so an instance relays the new connections.",
  follow: ({ source, policy }) =>
    policy.follow
      ? `Open connections keep working at ${source} until they end.`
      : `All open connections at ${source} break.`,
  clientAffinityMs: ({ source, policy: { clientAffinityMs: ms } }) =>
    ms !== undefined && `A client stays with ${source} until it has had no connection for ${formatDuration(ms)}.`,
  udp: ({ policy: { udp, follow } }) => follow && udp && udpSentence(udp),
  returnPath: ({ source, target, policy }) =>
    policy.returnPath === "direct" && `${source} sends its replies directly, not through ${target}.`,
  unknown: ({ target, policy: { unknown } }) =>
    ofUnknown[unknown] && `${target} ${ofUnknown[unknown]} that baton does not know.`,
  onFailure: ({ source, policy }) =>
    policy.onFailure && `If a check fails or connections stall, the address returns to ${source}.`,
  closeIdleMs: ({ policy: { closeIdleMs: ms } }) =>
    ms !== undefined && `baton resets old connections that are idle for ${formatDuration(ms)}.`,
  lingerMs: ({ policy }) =>
    policy.follow && `The remap ends ${formatDuration(policy.lingerMs)} after the last old connection.`,
  deadlineMs: ({ policy: { follow, deadlineMs: ms, onDeadline } }) =>
    follow && (ms === undefined ? "There is no deadline." : `After ${formatDuration(ms)}, ${atDeadline[onDeadline]}.`),
  cutOverMs: ({ policy: { cutOverMs: ms } }) =>
    ms !== undefined && `The resets of a cut are spread over ${formatDuration(ms)}.`,
  offlineSource: ({ source, policy }) => policy.offlineSource && `At the end, ${source} runs its offlineHook.`,
};

export function planSentences(plan: Plan): readonly string[] {
  return Object.values(sentences).flatMap((sentence) => sentence?.(plan) || []);
}

function udpSentence({ flows, exceptPorts, idleMs }: UdpPolicy): string {
  const stay = `stay until they are idle for ${formatDuration(idleMs)}`;
  const [most, others] = flows === "follow" ? [stay, "move at once"] : ["move at once", stay];
  return `UDP flows ${most}.${exceptPorts.length === 0 ? "" : ` Those at port ${exceptPorts.join(", ")} ${others}.`}`;
}
