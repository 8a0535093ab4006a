/** Configuration fields that several services share. */
import { z } from "zod";
import { type NameUse, nameFault } from "../core/api/name.ts";
import { formatPrefix, type IpAddress, type Prefix, parseIpAddress, parsePrefix } from "../core/flow/address.ts";
/** A name that is unique in the cluster. File, device and subject names contain it. */
import { type Port, parsePort } from "../core/flow/port.ts";
import { type PortRange, parsePortRange, portRangeForms } from "../core/flow/port-range.ts";
import { endpointForms, parseEndpoint } from "./endpoint.ts";

export const nameField = nameOf("node");

export function nameOf(use: NameUse) {
  return z.string().refine((text) => nameFault(text, use) === undefined, { error: nameFault("", use) ?? "" });
}

/** The address that a server listens on or that clients connect to. */
export const endpointField = z.string().refine((text) => parseEndpoint(text) !== undefined, { error: endpointForms });

/** The address that an admin server listens on. */
export const listenField = textField<{ host: string; port: number }>({
  expected: "host:port",
  read(text) {
    const parsed = parseEndpoint(text);
    return parsed?.kind === "tcp" ? { host: parsed.host, port: parsed.port } : undefined;
  },
  write: ({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`,
});

export const addressField = textField<IpAddress>({
  expected: "an IP address",
  // A prefix of full length is one address.
  read: (text) => parseIpAddress(text.replace(text.includes(":") ? /\/128$/ : /\/32$/, "")),
  write: (address) => address,
});

/**
 * An address without a length stands for itself alone. An address that ends in zero is a network whose length was
 * forgotten, so it is refused.
 */
export const prefixField = textField<Prefix>({
  expected: "a network prefix like 203.0.113.0/24, or one address with /32",
  read: (text) => (/^[^/]*(\.0|::)$/.test(text) ? undefined : parsePrefix(text)),
  write: formatPrefix,
});

export const udpPortField = textField<Port>({
  expected: "a UDP port like udp/51820",
  read: (text) => [parsePort(text)].find((port) => port?.startsWith("udp/")),
  write: (port) => port,
});

/** YAML reads a bare port as a number. */
export const portRangeField = z.codec(
  z.union([z.string(), z.number()], { error: portRangeForms }),
  textField<PortRange>({ expected: portRangeForms, read: parsePortRange, write: (range) => range }),
  { decode: String, encode: (text) => text },
);

/** A setting that is text in the file and a parsed value in the program, and can be converted back to text. */
function textField<Value>(form: {
  readonly expected: string;
  readonly read: (text: string) => Value | undefined;
  readonly write: (value: Value) => string;
}) {
  return z.codec(z.string(), z.custom<Value>(), {
    decode(text, context) {
      const found = form.read(text);
      if (found !== undefined) return found;
      context.issues.push({ code: "custom", message: form.expected, input: text });
      return z.NEVER;
    },
    encode: form.write,
  });
}

export const natsField = z.strictObject({ servers: z.array(z.string().min(1)).min(1).max(16) });

/** File with the certificate and keys of a service, as `baton join` writes it. Without it, connections have no TLS. */
export const identityField = z.string().min(1).max(4_096).optional();
