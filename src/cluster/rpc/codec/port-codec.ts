/** Reads ports such as "tcp/443" from protobuf messages. */
import { type Port, parsePort, portsPerAddressMax, sortedPorts } from "../../../core/flow/port.ts";
import { FieldFault, readList } from "./fields.ts";

export function readServicePort(text: string, field: string): Port {
  const port = parsePort(text);
  if (port === undefined) throw new FieldFault(field, "tcp or udp and a port from 1 to 65535, as in tcp/443", text);
  return port;
}

export function readPorts(field: string, texts: readonly string[]): readonly Port[] {
  return sortedPorts(readList(field, texts, portsPerAddressMax, readServicePort));
}
