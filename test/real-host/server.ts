import { appendFileSync, rmSync, symlinkSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import type { CommandResult } from '../fixtures/daemon.js';
import { builtPackagesWithCriu } from '../fixtures/debian-packages.mjs';
import { until } from '../fixtures/until.js';
import { execute, outputOf, quote } from './command.js';
import type { Emulator } from './emulator.js';
import { NEIGHBOUR_ADDRESS, SERVER_ADDRESS } from './recipes.mjs';

export const NODE_PACKAGE = 'incus-ts-node';

/** Each question takes CPU time from the work that it waits for. */
const POLL_MS = 3_000;
const PATIENCE_MS = 120_000;
const BOOT_MS = 240_000;
const BOOT_ID = 'cat /proc/sys/kernel/random/boot_id';

/** The emulated server and its neighbour. Outputs are trimmed. */
export class Server {
  constructor(readonly emulator: Emulator) {}

  /** Runs a Bash script as root, until a command fails. */
  async run(script: string): Promise<CommandResult> {
    const started = performance.now();
    const result = await execute([this.emulator.path('run'), `set -e; ${script}`]);
    const seconds = ((performance.now() - started) / 1000).toFixed(1);
    const lines = [`$ ${script}`, result.stdout, result.stderr, `# status ${result.status} after ${seconds} s\n`];
    appendFileSync(this.emulator.path('commands.log'), lines.filter((line) => line !== '').join('\n'));
    return result;
  }

  /** As {@link run}. @throws Error if the script fails */
  async ok(script: string): Promise<string> {
    return outputOf(script, await this.run(script));
  }

  /** Repeats a script until it succeeds. */
  eventually(script: string): Promise<string> {
    return this.repeat(script, () => this.run(script), PATIENCE_MS);
  }

  /** Runs a shell script on the neighbour, which has the programs and files of this host. */
  lan(script: string): Promise<CommandResult> {
    return execute([this.emulator.path('lan'), 'sh', '-ec', script]);
  }

  /** One HTTP request of the neighbour. */
  request(port: number, address: string = SERVER_ADDRESS): Promise<CommandResult> {
    return this.lan(`curl --silent --show-error --fail --noproxy '*' --max-time 10 http://${address}:${port}/`);
  }

  /** Waits until the neighbour gets a page. */
  page(port: number, address: string = SERVER_ADDRESS): Promise<string> {
    return this.repeat(`a page from ${address}:${port}`, () => this.request(port, address), PATIENCE_MS);
  }

  async write(path: string, content: string): Promise<void> {
    await this.ok(`printf %s ${quote(content)} | install -D -m 644 /dev/stdin ${quote(path)}`);
  }

  /** Copies files of this host over HTTP, because SSH's encryption is slow to emulate. @returns Their paths on the server. */
  async bring(...paths: readonly string[]): Promise<string[]> {
    for (const path of paths) {
      const link = this.emulator.path(`www/${basename(path)}`);
      rmSync(link, { force: true });
      symlinkSync(resolve(path), link);
    }
    const urls = paths.map((path) => quote(`http://${NEIGHBOUR_ADDRESS}/${basename(path)}`));
    await this.ok(`curl --silent --show-error --fail --output-dir /var/tmp --remote-name-all ${urls.join(' ')}`);
    return paths.map((path) => `/var/tmp/${basename(path)}`);
  }

  /** Installs our packages, and `lxc` with them. apt would take much longer, and test/installed covers it. @returns The output of dpkg. */
  async install(packages: readonly string[] = builtPackagesWithCriu()): Promise<string> {
    const node = await this.ok(`dpkg-query -W ${NODE_PACKAGE} | tr '\\t' _`);
    const missing = packages.filter((path) => !basename(path).startsWith(`${node}_`));
    const files = (await this.bring(...missing)).join(' ');
    return this.ok(`test -e /usr/bin/lxc-start || lxc=/root/lxc_*.deb
      DEBIAN_FRONTEND=noninteractive dpkg --install $lxc ${files} 2>&1
      rm ${files}
      incus admin waitready`);
  }

  /** Waits for the systemd of a container. @returns `running` or `degraded`. */
  async guestState(name: string): Promise<string> {
    const wait = 'until test -S /run/systemd/private; do sleep 2; done; systemctl is-system-running --wait';
    const { stdout, stderr } = await this.run(`incus exec ${name} -- sh -c '${wait}'`);
    return stdout === '' ? stderr : stdout;
  }

  /** Returns when systemd has started all units. Instances may still be starting. */
  async reboot(): Promise<void> {
    const before = await this.ok(BOOT_ID);
    // Some of Debian's units allow 90 seconds, which a busy emulator exceeds.
    await this.write('/etc/systemd/system/service.d/emulated.conf', '[Service]\nTimeoutStartSec=600\n');
    await this.ok('systemctl reboot');
    await this.untilUp(before);
  }

  /** A failed unit is left to the check at the end of the scenario. */
  async untilUp(formerBootId = ''): Promise<void> {
    const connect = async (): Promise<CommandResult> => {
      const result = await this.run(`test "$(${BOOT_ID})" != '${formerBootId}'`);
      // A connection to the former system would hang.
      if (result.status !== 0) await this.emulator.disconnect();
      return result;
    };
    await this.repeat('the server to boot', connect, BOOT_MS);
    await this.ok('systemctl is-system-running --wait | grep -x -e running -e degraded');
  }

  private async repeat(what: string, attempt: () => Promise<CommandResult>, timeoutMs: number): Promise<string> {
    let last: CommandResult = { status: 1, stdout: '', stderr: '' };
    const succeeds = async (): Promise<boolean> => {
      this.emulator.requireRunning();
      last = await attempt();
      return last.status === 0;
    };
    await until(succeeds, timeoutMs, what, POLL_MS).catch((error: unknown) => {
      throw new Error(`${String(error)}\n${last.stdout}\n${last.stderr}`, { cause: error });
    });
    return last.stdout;
  }
}
