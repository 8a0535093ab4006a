/** Recognises a drainHook that fails in a drain at shutdown, because systemd then starts and reloads no unit. */

/** The verbs of systemctl and of `service` that make systemd queue such a job. */
const jobVerb = "(?:(?:try-|force-)?(?:reload|restart|reload-or-restart)|condrestart|start)";
/** Within one command of a shell's line. */
const queuesJob = new RegExp(
  String.raw`(?:^|[\s/;&|(])(?:(?:systemctl|service)\s(?:[^;&|\n]*\s)?${jobVerb}|systemd-run)(?:$|[\s;&|)])`,
);

/** It sees only the command's own words, and not those of a script that the command runs. */
export function failsAtShutdown(command: readonly string[]): boolean {
  return queuesJob.test(command.join(" "));
}
