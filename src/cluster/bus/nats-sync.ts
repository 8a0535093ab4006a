/** The setting that makes nats-server flush each write to its disk before it confirms the write. Pure. */

/**
 * For the block `jetstream`, in every version of nats-server. bin/start-nats-server has the same text.
 *
 * Version 2.9 does not know the setting, and accepts an unknown key only if another key uses it as a variable. So `enabled`
 * uses it, and then gets its real value.
 */
export const syncSetting = "sync_interval: always, enabled: $sync_interval, enabled: true";

export const syncVersionMin = "2.10.0";

/** `text`: a configuration of nats-server. */
export function hasSyncSetting(text: string): boolean {
  return /^[^#\n]*\bsync(?:_interval)?\s*[:=]?\s*["']?always\b/im.test(text);
}
