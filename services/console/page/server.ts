/** The page's requests to the console's server. */
import type { Calls } from "../cluster/calls.ts";
import type { Fault, Plain } from "../model/tables.ts";

export type CallName = keyof Calls;
export type InputOf<Name extends CallName> = Parameters<Calls[Name]["run"]>[0];
export type OutputOf<Name extends CallName> = Plain<Awaited<ReturnType<Calls[Name]["run"]>>>;
export type Answer<T> =
  { readonly value: T; readonly fault?: undefined } | { readonly value?: undefined; readonly fault: Fault };

/** `denied`: the token is missing or wrong. */
export type StreamState = "open" | "lost" | "denied";

const tokenKey = "baton-token";
const reconnectMs = 1_000;
/** The server sends something every two seconds. */
const silenceMaxMs = 7_000;

function authorization(secret = localStorage.getItem(tokenKey) ?? ""): Record<string, string> {
  return { authorization: `Bearer ${secret}` };
}

/** Stores the token of the URL, or the one that its ticket is worth, and removes both from the URL. */
export async function signIn(): Promise<void> {
  const given = new URLSearchParams(location.hash.slice(1));
  const token = given.get("token");
  const ticket = given.get("ticket");
  if (token === null && ticket === null) return;
  history.replaceState(null, "", location.pathname + location.search);
  if (token !== null) return localStorage.setItem(tokenKey, token);
  const response = await fetch("/api/token", { method: "POST", headers: authorization(ticket ?? "") });
  if (response.ok) localStorage.setItem(tokenKey, ((await response.json()) as { token: string }).token);
}

export async function ask<Name extends CallName>(
  name: Name,
  input: InputOf<Name>,
  signal: AbortSignal | null = null,
): Promise<Answer<OutputOf<Name>>> {
  try {
    const request = { method: "POST", headers: authorization(), body: JSON.stringify(input), signal };
    const response = await fetch(`/api/calls/${name}`, request);
    const body: unknown = await response.json();
    return response.ok ? { value: body as OutputOf<Name> } : { fault: body as Fault };
  } catch {
    return { fault: { message: "baton console does not answer", next: "check that it still runs" } };
  }
}

export interface StreamListener<Event> {
  /** `isFirst`: the stream has begun again, and the event has everything. */
  onEvent(event: Event, isFirst: boolean): void;
  onState?(state: StreamState): void;
}

/**
 * Reads server-sent events until the signal aborts, and connects again after every loss. `EventSource` can't send the token in
 * a header. A hidden page holds no stream, because a browser opens only six connections to a host.
 */
export async function follow<Event>(path: string, listener: StreamListener<Event>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const attempt = new AbortController();
    const either = AbortSignal.any([signal, attempt.signal]);
    document.addEventListener("visibilitychange", () => attempt.abort(), { signal: either });
    if (document.hidden) await new Promise((resolve) => either.addEventListener("abort", resolve));
    else {
      const state = await read(path, listener, either).catch((): StreamState => "lost");
      if (either.aborted) continue;
      attempt.abort();
      listener.onState?.(state);
      await new Promise((resolve) => setTimeout(resolve, reconnectMs));
    }
  }
}

async function read<Event>(path: string, listener: StreamListener<Event>, signal: AbortSignal): Promise<StreamState> {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), silenceMaxMs);
  const response = await fetch(path, { headers: authorization(), signal: AbortSignal.any([signal, silence.signal]) });
  if (!response.ok || response.body === null) return response.status === 401 ? "denied" : "lost";
  listener.onState?.("open");
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let isFirst = true;
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    clearTimeout(timer);
    timer = setTimeout(() => silence.abort(), silenceMaxMs);
    const lines = part.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines.filter((one) => one.startsWith("data: "))) {
      listener.onEvent(JSON.parse(line.slice("data: ".length)) as Event, isFirst);
      isFirst = false;
    }
  }
  return "lost";
}
