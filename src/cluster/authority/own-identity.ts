/**
 * The identity of this process. A process acts as one member, so all of its connections use the same one. Without an
 * identity it connects and listens without TLS, as configurations without the setting `identity` do.
 */
import type { Identity } from "./identity.ts";

let own: Identity | undefined;

export function useIdentity(identity: Identity | undefined): void {
  own = identity;
}

export function ownIdentity(): Identity | undefined {
  return own;
}
