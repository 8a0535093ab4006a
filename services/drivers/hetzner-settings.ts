/** Finds the token and the endpoint where the tool hcloud looks for them. */
import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { parse } from "smol-toml";
import { z } from "zod";
import { refusal } from "./driver.ts";

export interface HetznerSettings {
  readonly token: string;
  /** Without a slash at its end. */
  readonly endpoint: string;
}

const preferences = z.object({ endpoint: z.string().optional() }).optional();
const fileForm = z.object({
  active_context: z.string().optional(),
  preferences,
  contexts: z.array(z.object({ name: z.string(), token: z.string(), preferences })).default([]),
});

export function hetznerSettings(env: NodeJS.ProcessEnv): HetznerSettings {
  const saved = savedSettings(env);
  const token = env["HCLOUD_TOKEN"]?.trim() || saved.token;
  if (!token) throw refusal(`HCLOUD_TOKEN is not set, and ${saved.lack}`);
  if (!/^[!-~]+$/.test(token)) throw refusal("Hetzner's token contains a space or a character that is not ASCII");
  const endpoint = env["HCLOUD_ENDPOINT"]?.trim() || saved.endpoint || "https://api.hetzner.cloud/v1";
  return { token, endpoint: endpoint.replace(/\/+$/, "") };
}

/** The parser's messages quote the file, which has tokens. */
function savedSettings(env: NodeJS.ProcessEnv): {
  token?: string | undefined;
  endpoint?: string | undefined;
  lack: string;
} {
  let path = env["HCLOUD_CONFIG"];
  try {
    path ||= join(homedir(), ".config/hcloud/cli.toml");
    const file = fileForm.parse(parse(readFileSync(path, "utf8").trim()));
    const active = env["HCLOUD_CONTEXT"] || file.active_context;
    const context = file.contexts.find(({ name }) => name === active);
    const endpoint = context?.preferences?.endpoint ?? file.preferences?.endpoint;
    return {
      token: context?.token,
      endpoint,
      lack: `${path} has no ${active ? `context ${active}` : "active context"}`,
    };
  } catch (error) {
    const cause = (error as NodeJS.ErrnoException).code ?? "it is no configuration of hcloud";
    return { lack: `the driver can't read ${path ?? "hcloud's configuration"} (${cause})` };
  }
}
