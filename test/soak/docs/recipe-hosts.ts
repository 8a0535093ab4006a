/** Hosts with Debian 13, baton's package, and the programs that the manual's recipes name. */
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/until.ts";
import type { Lan } from "../../system/floating/lan.ts";
import { bootContainer, type Container, debianWith } from "../../walkthrough/hosts.ts";
import { run, type Step } from "../../walkthrough/step.ts";
import type { Terminal } from "../../walkthrough/terminal.ts";
import { builtDeb } from "../built-packages.ts";

const packages = "keepalived,nginx,curl,cloud-init,needrestart,unattended-upgrades";
const shutdownMs = 360_000;

/** Hosts that boot together must not build the files twice. */
let debian: Promise<string> | undefined;

async function prepareDebian(): Promise<string> {
  const root = await debianWith("recipes", "trixie", packages);
  writeFileSync(join(root, "etc/cloud/cloud-init.disabled"), "");
  // cloud-init may look only at a local folder.
  const local = "datasource_list: [NoCloud]\nnetwork: {config: disabled}\napt: {preserve_sources_list: true}\n";
  writeFileSync(join(root, "etc/cloud/cloud.cfg.d/99-lab.cfg"), local);
  writeFileSync(join(root, "etc/apt/sources.list"), "");
  return root;
}

export class RecipeHost {
  readonly #container: Container;
  #terminal: Terminal;

  private constructor(container: Container) {
    this.#container = container;
    this.#terminal = container.terminal;
  }

  /** The hosts of a LAN share the folder /share. */
  static async boot(lan: Lan, name: string): Promise<RecipeHost> {
    const share = lan.directory("share");
    mkdirSync(share, { recursive: true });
    copyFileSync(await builtDeb(), join(share, `${name}.deb`));
    debian ??= prepareDebian();
    const files = { root: await debian, share };
    const host = new RecipeHost(await bootContainer(files, { name, namespace: lan.namespaceOf(name) }));
    await host.perform(
      run("systemctl mask --now apt-daily.timer apt-daily-upgrade.timer"),
      run(`echo 127.0.0.1 localhost ${name} >/etc/hosts && dpkg --install ${name}.deb`),
    );
    return host;
  }

  async perform(...steps: readonly Step[]): Promise<void> {
    for (const step of steps) await this.#terminal.perform(step);
  }

  /** The shell ends first, because systemd would wait for it. */
  async shutDown(command: string): Promise<void> {
    await this.perform(run(`systemd-run sh -c "tail --pid=$$ -s 0.1 -f /dev/null; ${command}"`));
    await this.perform(run("exit")).catch(() => undefined);
    await this.untilOff();
  }

  untilOff(): Promise<void> {
    return until("the shutdown", shutdownMs, () => this.#container.isOff());
  }

  powerOn(): Promise<void> {
    return this.#container.bootAgain();
  }

  async bootAgain(): Promise<void> {
    await this.powerOn();
    this.#terminal = await this.#container.logIn();
  }
}
