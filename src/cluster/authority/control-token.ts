/** The token of a control host. It consists of two ordinary ones, for the host's coordinator and its tracker. */
import { serviceNames } from "../../core/api/control-host.ts";
import { nameCharactersMax } from "../../core/api/name.ts";
import { formatToken, parseToken, type Token } from "./token.ts";

export const controlRole = "control";

export interface ControlToken {
  readonly name: string;
  readonly coordinator: Token;
  readonly tracker: Token;
}

export const controlNameCharactersMax = nameCharactersMax - serviceNames("").coordinator.length;

export function formatControlToken({ name, coordinator, tracker }: ControlToken): string {
  const secrets = [coordinator.id, coordinator.secret, tracker.id, tracker.secret];
  return ["baton1", controlRole, name, ...secrets, coordinator.authority].join(".");
}

export function parseControlToken(text: string): ControlToken | undefined {
  const [version, role, name = "", ...parts] = text.trim().split(".");
  if (version !== "baton1" || role !== controlRole || parts.length !== 5) return undefined;
  const [coordinator, tracker] = (["coordinator", "tracker"] as const).map((service, index) => {
    const [id = "", secret = ""] = parts.slice(2 * index);
    const authority = parts.at(-1) ?? "";
    return parseToken(formatToken({ role: service, name: serviceNames(name)[service], id, secret, authority }));
  });
  return coordinator && tracker && { name, coordinator, tracker };
}
