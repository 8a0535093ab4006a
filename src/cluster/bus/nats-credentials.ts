/** How the client for NATS proves who it is, and when it uses TLS. */
import type { ConnectionOptions } from "nats";
import type { Identity } from "../authority/identity.ts";
import { authenticatorOf } from "../authority/nats-key.ts";
import { inboxOf } from "../authority/nats-permissions.ts";

/**
 * The client keeps trying after a refusal, because a server learns of a new node only a moment later. `onGreeting` is
 * called whenever the client connects to a server.
 */
export function credentialsOf(
  identity: Identity | undefined,
  onGreeting?: (checksKeys: boolean) => void,
): Partial<ConnectionOptions> {
  const natsSeed = identity?.content.natsSeed;
  if (identity === undefined || natsSeed === undefined) return {};
  const sign = authenticatorOf(natsSeed);
  return {
    authenticator: (nonce) => {
      // A server sends a nonce only if it knows keys. The client forgets it when a server reports its peers.
      onGreeting?.(nonce !== undefined);
      return sign(nonce);
    },
    inboxPrefix: inboxOf(identity.subject),
    ignoreAuthErrorAbort: true,
    ...tlsOf(identity),
  };
}

/**
 * NATS servers use TLS from the moment at which the cluster requires certificates. The client reads `ca` whenever it connects,
 * so it follows a change of the authority.
 */
export function tlsOf(identity: Identity): Partial<ConnectionOptions> {
  if (identity.trust.plainAccepted) return {};
  return {
    tls: {
      get ca() {
        return identity.pem.ca;
      },
    },
  };
}
