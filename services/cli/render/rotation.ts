/** A rotation of the authority in words. */
import { isNodeRole, roleOf } from "../../../src/cluster/authority/role.ts";
import type { RotationProgress } from "../../../src/cluster/rpc/client/authority-client.ts";

const namedMax = 20;

const phases: Readonly<Record<string, string>> = {
  trusting: "Step 1 of 3: the nodes learn the new CA.",
  renewing: "Step 2 of 3: nodes and users get new certificates.",
  switching: "Step 3 of 3: coordinators and NATS servers get new certificates.",
};

const kinds = {
  node: {
    text: (role: string, name: string) => `the ${role} ${name}`,
    advice: "start each node with version 0.3.0 or newer, or run  baton nodes revoke NAME",
  },
  person: {
    text: (_: string, name: string) => `the user ${name}`,
    advice: "let each user run  baton users  with version 0.3.0 or newer, or run  baton users revoke NAME",
  },
  token: {
    text: (_: string, name: string) => `the unused token of ${name}`,
    advice: "use each token, or withdraw it with  baton nodes revoke NAME",
  },
  reusable: {
    text: (_: string, name: string) => `the reusable token for ${name}`,
    advice:
      "revoke each reusable token with  baton nodes revoke-token ID  and create a new one when the CA is replaced",
  },
  nats: {
    text: (_: string, name: string) => `NATS at ${name}`,
    advice: "give each NATS server nats.pem and nats.key of a coordinator's host, and reload it",
  },
} as const;

function kindOf({ kind, role, name }: RotationProgress["awaited"][number]) {
  if (kind === "token" && name.endsWith("*")) return kinds.reusable;
  if (kind === "token" || kind === "nats") return kinds[kind];
  return isNodeRole(roleOf(role) ?? "agent") ? kinds.node : kinds.person;
}

export function phaseText({ phase, generation, awaited, held }: RotationProgress): string {
  if (phase === "ended")
    return generation === 1
      ? "The cluster has its first CA."
      : "The CA is replaced, and the old one has ended. Backups from before have the old one.";
  if (held && phase === "renewing" && awaited.length === 0)
    return "Both CAs are valid. Let your own programs load the new one, and then run  baton nodes rotate-authority";
  return phases[phase] ?? phase;
}

export function awaitedText({ awaited }: RotationProgress): string {
  const named = awaited.slice(0, namedMax).map((one) => kindOf(one).text(one.role, one.name));
  return named.join(", ") + (awaited.length > namedMax ? ` and ${awaited.length - namedMax} more` : "");
}

export function adviceFor({ awaited }: RotationProgress): string {
  const advice = [...new Set(awaited.map((one) => kindOf(one).advice))];
  const canForce = awaited.some(({ kind }) => kind !== "nats");
  return [...advice, ...(canForce ? ["baton nodes rotate-authority --force  goes on without them"] : [])].join("; ");
}
