/** Credentials of a client that has certificates in place of an identity. */
import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import { ChannelCredentials, credentials } from "@grpc/grpc-js";
import { parseEndpoint } from "../../../runtime/endpoint.ts";

type CreateConnector = ChannelCredentials["_createSecureConnector"];

/** Each argument after the endpoint is a PEM text. */
export function tlsCredentials(endpoint: string, ca?: Buffer, key?: Buffer, certificate?: Buffer): ChannelCredentials {
  const server = parseEndpoint(endpoint);
  if (server?.kind !== "tcp" || isIP(server.host) === 0) return credentials.createSsl(ca, key, certificate);
  return new WithoutServerName(
    credentials.createSsl(ca, key, certificate, {
      checkServerIdentity: (_, peer) => checkServerIdentity(server.host, peer),
    }),
  );
}

/** grpc-js sends its target's host as the TLS server name. RFC 6066 forbids that for an IP address. */
class WithoutServerName extends ChannelCredentials {
  readonly #inner: ChannelCredentials;

  constructor(inner: ChannelCredentials) {
    super();
    this.#inner = inner;
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(...[_target, ...rest]: Parameters<CreateConnector>): ReturnType<CreateConnector> {
    return this.#inner._createSecureConnector({ scheme: "dns", path: "" }, ...rest);
  }
}
