/**
 * WireGuard devices with one peer: keys, port and endpoint (linux/wireguard.h, over generic netlink). tunnel.ts creates the
 * device itself.
 *
 * The private key is only passed to the kernel. It never appears in an error message.
 */
import { createPrivateKey, createPublicKey, generateKeyPairSync } from "node:crypto";
import { addressFamilies, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { KernelError } from "../kernel-error.ts";
import {
  attribute,
  concatBytes,
  decodeAttributes,
  nestedAttribute,
  textAttribute,
  u8Attribute,
  u16Attribute,
  u32Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { familyNumber, rawAddress } from "../routing/rtnetlink.ts";
import type { TunnelType } from "./tunnel.ts";

/** Curve25519 keys, 32 bytes each. */
export interface WireguardKeys {
  readonly private: Uint8Array;
  readonly public: Uint8Array;
}

export interface WireguardPeer {
  readonly device: string;
  /** UDP port of both ends. */
  readonly port: number;
  readonly publicKey: Uint8Array;
  readonly endpoint: IpAddress;
}

export const wireguardType: TunnelType = { kind: "wireguard", data: [], matches: () => true };

const controller = { type: 0x10, getFamily: 3, familyId: 1, familyName: 2 } as const;
const command = { getDevice: 0, setDevice: 1 } as const;
const device = { name: 2, privateKey: 3, publicKey: 4, flags: 5, port: 6, peers: 8 } as const;
const peer = { publicKey: 1, flags: 3, endpoint: 4, keepalive: 5, allowed: 9 } as const;
const allowed = { family: 1, address: 2, prefixLength: 3 } as const;
const replacePeers = 1;
const replaceAllowed = 2;
/** Keeps the mapping of a NAT between the hosts open. */
const keepaliveSeconds = 25;
const genericHeaderBytes = 4;
const keyBytes = 32;
/** Everything before the key in its PKCS #8 form (RFC 8410). */
const privateKeyHeader = Buffer.from("302e020100300506032b656e04220420", "hex");

export function createWireguardKeys(): WireguardKeys {
  const { privateKey } = generateKeyPairSync("x25519");
  return wireguardKeysOf(privateKey.export({ format: "der", type: "pkcs8" }).subarray(-keyBytes));
}

/** @param privateKey 32 bytes */
export function wireguardKeysOf(privateKey: Uint8Array): WireguardKeys {
  if (privateKey.length !== keyBytes) throw new RangeError(`a WireGuard key has ${keyBytes} bytes`);
  const key = createPrivateKey({
    key: Buffer.concat([privateKeyHeader, privateKey]),
    format: "der",
    type: "pkcs8",
  });
  const spki = createPublicKey(key).export({ format: "der", type: "spki" });
  return { private: Uint8Array.from(privateKey), public: Uint8Array.from(spki.subarray(-keyBytes)) };
}

export class Wireguard implements Disposable {
  readonly #keys: WireguardKeys;
  readonly #socket = new NetlinkSocket(netlinkFamily.generic);
  #family: number | undefined;

  constructor(keys: WireguardKeys) {
    this.#keys = keys;
  }

  /** Replaces keys and peers of a device, unless it has them already: that would interrupt its traffic. */
  configure(wanted: WireguardPeer): void {
    if (this.isConfigured(wanted)) return;
    const everything = addressFamilies.map((family) =>
      nestedAttribute(
        0,
        u16Attribute(allowed.family, familyNumber[family]),
        attribute(allowed.address, new Uint8Array(family === 4 ? 4 : 16)),
        u8Attribute(allowed.prefixLength, 0),
      ),
    );
    const payload = concatBytes([
      header(command.setDevice),
      textAttribute(device.name, wanted.device),
      attribute(device.privateKey, this.#keys.private),
      u32Attribute(device.flags, replacePeers),
      u16Attribute(device.port, wanted.port),
      nestedAttribute(
        device.peers,
        nestedAttribute(
          0,
          attribute(peer.publicKey, wanted.publicKey),
          u32Attribute(peer.flags, replaceAllowed),
          attribute(peer.endpoint, socketAddress(wanted.endpoint, wanted.port)),
          u16Attribute(peer.keepalive, keepaliveSeconds),
          nestedAttribute(peer.allowed, ...everything),
        ),
      ),
    ]);
    this.#socket.request(this.#familyId(), 0, payload, `configure wireguard ${wanted.device}`);
  }

  /** Whether the device has this host's key, the port and the peer. The endpoint may change: WireGuard learns it. */
  isConfigured(wanted: WireguardPeer): boolean {
    const payload = concatBytes([header(command.getDevice), textAttribute(device.name, wanted.device)]);
    const outcome = this.#socket.tryDump(this.#familyId(), payload, `read wireguard ${wanted.device}`);
    if (!outcome.ok && outcome.error.errno !== "ENODEV") throw outcome.error;
    const [found] = outcome.ok ? outcome.messages : [];
    const attributes = found && decodeAttributes(found.payload.subarray(genericHeaderBytes));
    const known = attributes?.nested(device.peers)?.nested(0);
    return (
      isSame(attributes?.bytes(device.publicKey), this.#keys.public) &&
      attributes?.u16(device.port) === wanted.port &&
      isSame(known?.bytes(peer.publicKey), wanted.publicKey)
    );
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }

  /** The kernel gives the number when the module is loaded, which happens with the first device. */
  #familyId(): number {
    if (this.#family !== undefined) return this.#family;
    const operation = "find the kernel's WireGuard interface";
    const payload = concatBytes([header(controller.getFamily), textAttribute(controller.familyName, "wireguard")]);
    for (const message of this.#socket.request(controller.type, 0, payload, operation)) {
      const family = decodeAttributes(message.payload.subarray(genericHeaderBytes))?.u16(controller.familyId);
      if (family !== undefined) this.#family = family;
    }
    if (this.#family === undefined) throw new KernelError(operation, "ENOENT");
    return this.#family;
  }
}

/** struct genlmsghdr */
function header(number: number): Uint8Array {
  return Uint8Array.of(number, 1, 0, 0);
}

/** struct sockaddr_in or sockaddr_in6 */
function socketAddress(address: IpAddress, port: number): Uint8Array {
  const family = familyOf(address);
  const bytes = new Uint8Array(family === 4 ? 16 : 28);
  const view = viewOf(bytes);
  view.setUint16(0, familyNumber[family], true);
  view.setUint16(2, port);
  bytes.set(rawAddress(address), family === 4 ? 4 : 8);
  return bytes;
}

function isSame(left: Uint8Array | undefined, right: Uint8Array): boolean {
  return left !== undefined && Buffer.compare(left, right) === 0;
}
