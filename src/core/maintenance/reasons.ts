/** The reasons why a host may not be switched off, or is not in service. verdict.ts lists which count for each question. */
import type { Cause } from "../api/cause.ts";
import { logCommand } from "../api/log-command.ts";
import type { ClientEvidence, Reason } from "../api/maintenance.ts";
import { counted } from "../api/units.ts";
import { useCause, useText } from "../api/use.ts";
import { failingPortsText } from "./client-texts.ts";
import type { Fault, HostFacts } from "./facts.ts";

export function inUse({ uses = [] }: Pick<HostFacts, "uses">): Reason[] {
  return uses.map((use) => {
    const cause = useCause(use);
    const next =
      cause === "floating-in-use"
        ? `run baton floating on ${use.instance}`
        : `see what has changed: baton remaps --address ${use.address}`;
    return { cause, action: "wait", text: useText(use), next };
  });
}

export function servesOverlooked({ host, overlooked = [] }: HostFacts): Reason[] {
  const [first, ...others] = overlooked;
  if (first === undefined) return [];
  const more = others.length === 0 ? "" : ` and ${others.length} more`;
  return [
    {
      cause: "address-in-use",
      action: "refuse",
      text: `this host still serves ${first}${more}, but its agent does not follow the coordinator that this command has asked`,
      next: `start the agent if it has stopped. If it belongs to another cluster, run  baton drain ${host}  on a control host of that cluster`,
    },
  ];
}

export function remoteFloating({ host, remoteFloating: address }: HostFacts): Reason[] {
  if (address === undefined) return [];
  const found = `${host} also has the floating address ${address}, which only the host itself can give up`;
  return refusal("floating-in-use", { found, next: `run  baton drain  as root on ${host}` });
}

export function failingClients({ clients = [] }: HostFacts): Reason[] {
  return clients.flatMap((evidence) => {
    const failure = failureOf(evidence);
    return failure === undefined ? [] : { ...failure, action: "undo" };
  });
}

function failureOf(evidence: ClientEvidence): Omit<Reason, "action"> | undefined {
  const { address, target, outcome } = evidence;
  const named = failingPortsText(evidence);
  const failures: Partial<Record<typeof outcome, Omit<Reason, "action">>> = {
    refused: {
      cause: "clients-unserved",
      text: `${target} refuses new clients of ${address} at ${named}`,
      next: `check the server and the firewall of ${target}`,
    },
    unanswered: {
      cause: "clients-unserved",
      text: `new clients of ${address} get no answer from ${target} at ${named}`,
      next: `check the firewall and the routes of ${target}`,
    },
    "at-source": {
      cause: "clients-at-source",
      text: `new clients of ${address} still arrive at its old host, and not at ${target}`,
      next: `check that the switches and routers accept the announcements of ${target}`,
    },
  };
  return failures[outcome];
}

export function pendingClients({ clients = [] }: HostFacts): Reason[] {
  return clients
    .filter(({ outcome }) => outcome === "pending")
    .map(({ address, target }) => ({
      cause: "clients-unserved",
      action: "wait",
      text: `baton can't tell yet whether ${target} serves the new clients of ${address}`,
      next: "wait longer",
    }));
}

/** A host whose agent has stopped may still serve, so nothing moves back by itself, and the operator may ignore this. */
export function offlineHolders({ host, atOfflineHosts = [] }: HostFacts): Reason[] {
  return atOfflineHosts.map(({ address, target }) => ({
    cause: "clients-unserved",
    action: "wait",
    text: `baton can't tell whether ${target} serves ${address}, because its agent is not connected`,
    next: `start that agent. If ${target} is down, run  baton remap ${address} --to ${host} --no-follow`,
  }));
}

export function leavingShards({ host, shards }: HostFacts): Reason[] {
  if (shards === undefined || shards.leaving === 0) return [];
  const text = `${host} has yet to hand over ${counted(shards.leaving, "shard")}`;
  return [{ cause: "shards", action: "wait", text, next: shardsAdvice(host) }];
}

export function shardsAdvice(host: string): string {
  return `check with  baton cluster members  that ${host} is draining and that another member is ready`;
}

export function neededForMajority({ host, control }: HostFacts): Reason[] {
  if (control?.need !== "majority") return [];
  const states = control.absent.map((one) => `${one.host} ${one.isDrained ? "is drained" : "does not work fully"}`);
  const first = control.absent.find(({ isDrained }) => isDrained);
  return refusal("majority", {
    found: `the cluster would have no leader without ${host}, because ${states.join(" and ") || "its store lacks copies"}`,
    next: first === undefined ? "mend what  baton status  names" : `run  baton resume ${first.host}  first`,
  });
}

export function stoppedControlServices({ host, control }: HostFacts): Reason[] {
  return (control?.stopped ?? []).flatMap((service) =>
    refusal("control-service", {
      found: `the ${service} of ${host} is not ready`,
      next: `start it, or read its log if it runs:  ${logCommand(service === "NATS server" ? "nats" : service)}`,
    }),
  );
}

export function offline({ host, isOffline }: HostFacts): Reason[] {
  if (!isOffline) return [];
  return refusal("offline", { found: `the agent of ${host} is not connected`, next: "start it, and try again" });
}

export function notYetStandby({ host, uncovered: [address] = [] }: HostFacts): Reason[] {
  if (address === undefined) return [];
  const text = `${host} is a standby of ${address}, and is not ready to take it over`;
  return [{ cause: "mover", action: "wait", text, next: "mend what  baton instances  names" }];
}

/** A resume is the remedy for clients that fail at other hosts, so only those of this host count. */
export function ofOwnClients(find: (facts: HostFacts) => Reason[]): (facts: HostFacts) => Reason[] {
  return ({ host, clients }) => find({ host, clients: clients?.filter(({ target }) => target === host) });
}

export function drained({ host, isDrained }: HostFacts): Reason[] {
  return isDrained ? [{ cause: "drained", action: "wait", text: `${host} is drained`, next: "run  baton resume" }] : [];
}

export const stoppedServers = (facts: HostFacts): Reason[] => refusal("no-server", facts.servers);
export const failedHandover = (facts: HostFacts): Reason[] => refusal("handover", facts.handover);
export const failedChecks = (facts: HostFacts): Reason[] => refusal("awaits-check", facts.checks);
export const ownMover = (facts: HostFacts): Reason[] => refusal("mover", facts.mover);
export const peersMover = (facts: HostFacts): Reason[] => refusal("mover", facts.peersMover);

function refusal(cause: Cause, fault: Fault | undefined): Reason[] {
  return fault === undefined ? [] : [{ cause, action: "refuse", text: fault.found, next: fault.next }];
}
