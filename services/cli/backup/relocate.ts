/** Rewrites a service's configuration for a control plane that has moved to another host or directory. Pure. */
import { type Document, isScalar, isSeq, visit } from "yaml";
import { serverNames } from "../../../src/cluster/authority/server-names.ts";
import { formatEndpoint, natsAddress } from "../../../src/runtime/endpoint.ts";
import type { HostFiles } from "../setup/host-files.ts";

export interface HostMove {
  /** Addresses or names of the hosts that are gone. */
  readonly from: readonly string[];
  readonly to: string;
}

/** An endpoint or the URL of a NATS server. */
const placeForm = /^((?:[a-z]+:\/\/)?(?:.*@)?)(\[[^\]]+\]|[^:/]+):(\d+)\/?$/;

/** Any other text stays as it is. */
export function movedEndpoint(text: string, { from, to }: HostMove): string {
  const [, before = "", , port] = placeForm.exec(text) ?? [];
  const [host] = port === undefined ? [] : serverNames([text]);
  return host !== undefined && from.includes(host) ? `${before}${formatEndpoint(to, Number(port))}` : text;
}

/** Changes only the servers that the service calls. */
export function moveServers(document: Document, move: HostMove): void {
  for (const path of [["coordinators"], ["trackers"], ["nats", "servers"]]) {
    const servers = document.getIn(path);
    for (const server of isSeq(servers) ? servers.items : [])
      if (isScalar(server)) server.value = movedEndpoint(String(server.value), move);
  }
}

export function moveEndpoints(document: Document, move: HostMove): void {
  replaceTexts(document, (text) => movedEndpoint(text, move));
  // A NATS server may lack its port. All other endpoints need one.
  const servers = document.getIn(["nats", "servers"]);
  for (const server of isSeq(servers) ? servers.items : []) {
    if (!isScalar(server)) continue;
    const written = String(server.value);
    const isGone = serverNames([written]).some((host) => host !== move.to && move.from.includes(host));
    if (isGone) server.value = formatEndpoint(move.to, natsAddress(written).port);
  }
  const withoutRepeats = (items: unknown[]): unknown[] => [
    ...new Map(items.map((item) => [isScalar(item) ? item.value : item, item])).values(),
  ];
  visit(document, (_, node) => {
    if (isSeq(node)) node.items = withoutRepeats(node.items);
  });
}

/** A path that lies in none of the host's directories stays. */
export function movePaths(document: Document, from: HostFiles, to: HostFiles): void {
  const keys = (["natsPid", "run", "state", "configuration"] as const).toSorted(
    (a, b) => from[b].length - from[a].length,
  );
  replaceTexts(document, (text) => {
    const scheme = text.startsWith("unix:") ? "unix:" : "";
    const path = text.slice(scheme.length);
    const key = keys.find((candidate) => `${path}/`.startsWith(`${from[candidate]}/`));
    return key === undefined ? text : `${scheme}${to[key]}${path.slice(from[key].length)}`;
  });
}

function replaceTexts(document: Document, replace: (text: string) => string): void {
  visit(document, {
    Scalar(position, node) {
      if (position !== "key" && typeof node.value === "string") node.value = replace(node.value);
    },
  });
}
