import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { until } from '../fixtures/until.js';

export interface Outcome {
  readonly status: number | null;
  readonly output: string;
}

/** The test's network, from inside a machine. */
const GATEWAY = '10.111.0.1';
const ADDRESS = '10.111.0.2';
/** Nothing of the caller's (INCUS_DIR and the like) may reach the machine. */
const ENVIRONMENT = {
  HOME: '/root',
  LC_ALL: 'C.UTF-8',
  TERM: 'dumb',
  PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
  DEBIAN_FRONTEND: 'noninteractive',
};

/**
 * A whole Debian, started by its own systemd in a privileged container of its own: it boots, reboots and installs packages like a
 * machine, in seconds. Lives in the network of whoever starts it.
 */
export class BootedSystem {
  private readonly name = `booted${process.pid}`;

  private constructor(private readonly folder: string) {}

  /** @param base Made by `base.mjs`. */
  static async boot(base: string): Promise<BootedSystem> {
    const system = new BootedSystem(mkdtempSync(join(tmpdir(), 'incus-ts-booted-')));
    try {
      system.prepare(base);
      system.start();
      await system.isUp();
      return system;
    } catch (error) {
      system.remove();
      throw error;
    }
  }

  private get root(): string {
    return join(this.folder, 'root');
  }

  private prepare(base: string): void {
    execFileSync('cp', ['-a', base, this.root]);
    mkdirSync(join(this.root, 'packages'));
    writeFileSync(join(this.root, 'etc/hostname'), `${this.name}\n`);
    const network = `[Match]\nName=eth0\n\n[Network]\nAddress=${ADDRESS}/24\nGateway=${GATEWAY}\n`;
    writeFileSync(join(this.root, 'etc/systemd/network/eth0.network'), network);
    // Inside a container Debian's lxc.service waits half a minute for a bridge that its own lxc-net.service makes only outside.
    symlinkSync('/dev/null', join(this.root, 'etc/systemd/system/lxc.service'));
    const config = [
      ['lxc.include', '/usr/share/lxc/config/common.conf'],
      ['lxc.include', '/usr/share/lxc/config/nesting.conf'],
      ['lxc.uts.name', this.name],
      ['lxc.rootfs.path', `dir:${this.root}`],
      ['lxc.apparmor.profile', 'unconfined'],
      // "mixed" leaves the settings of the machine's kernel and its devices alone, those of the own network excepted.
      ['lxc.mount.auto', 'proc:mixed sys:mixed cgroup:rw:force'],
      ['lxc.cgroup.devices.allow', 'a'],
      ['lxc.cgroup2.devices.allow', 'a'],
      ['lxc.mount.entry', '/dev/fuse dev/fuse none bind,create=file 0 0'],
      ['lxc.mount.entry', '/dev/net/tun dev/net/tun none bind,create=file,optional 0 0'],
      ['lxc.net.0.type', 'veth'],
      ['lxc.net.0.link', this.name],
      ['lxc.net.0.flags', 'up'],
      ['lxc.net.0.name', 'eth0'],
    ];
    writeFileSync(join(this.folder, 'config'), config.map(([key, value]) => `${key} = ${value}\n`).join(''));
    mkdirSync(join(this.folder, 'lxc'));
  }

  private start(): void {
    execFileSync('ip', ['link', 'add', this.name, 'type', 'bridge']);
    execFileSync('ip', ['addr', 'add', `${GATEWAY}/24`, 'dev', this.name]);
    execFileSync('ip', ['link', 'set', this.name, 'up']);
    const log = join(this.folder, 'lxc.log');
    const { status } = this.lxc('lxc-start', '-f', join(this.folder, 'config'), '-o', log, '-l', 'INFO');
    if (status !== 0) throw new Error(`The machine does not start:\n${readFileSync(log, 'utf8').slice(-4000)}`);
  }

  private lxc(program: string, ...args: readonly string[]): Outcome {
    const { status, stdout, stderr } = spawnSync(program, ['-n', this.name, '-P', join(this.folder, 'lxc'), ...args], { encoding: 'utf8' });
    return { status, output: `${stdout}${stderr}` };
  }

  /** Until everything has started that starts at boot. What failed of it is for the test to judge. */
  private async isUp(): Promise<void> {
    await until(() => /^(running|degraded)\n$/.test(this.run('systemctl', 'is-system-running').output), 120_000, 'the machine to be up');
  }

  /** Runs a command as root. */
  run(...command: readonly string[]): Outcome {
    const variables = Object.entries(ENVIRONMENT).flatMap(([name, value]) => ['-v', `${name}=${value}`]);
    const { status, output } = this.lxc('lxc-attach', '--clear-env', ...variables, '--', ...command);
    // apt runs dpkg in a terminal.
    return { status, output: output.replaceAll('\r', '') };
  }

  /** @throws with what the command printed when it fails. */
  ok(...command: readonly string[]): string {
    const { status, output } = this.run(...command);
    if (status !== 0) throw new Error(`${command.join(' ')}: exit status ${status}\n${output}`);
    return output;
  }

  shell(script: string): string {
    return this.ok('sh', '-ec', script);
  }

  /** Copies files into `/packages`. @returns Their paths in the machine. */
  bring(paths: readonly string[]): string[] {
    return paths.map((path) => {
      const name = basename(path);
      copyFileSync(path, join(this.root, 'packages', name));
      return `/packages/${name}`;
    });
  }

  /** @param target Its path in the machine. */
  bringDirectory(path: string, target: string): void {
    execFileSync('cp', ['-a', '--reflink=auto', path, join(this.root, target)]);
  }

  /** As the documentation says it. */
  install(paths: readonly string[]): string {
    return this.ok('apt-get', 'install', '-y', '-q', '--no-install-recommends', ...paths);
  }

  private get init(): string {
    return this.lxc('lxc-info', '-p', '-H').output.trim();
  }

  async reboot(): Promise<void> {
    const before = this.init;
    this.ok('systemctl', 'reboot');
    await until(() => !['', before].includes(this.init), 200_000, 'the machine to restart');
    await this.isUp();
  }

  /** Safe to repeat. */
  remove(): void {
    if (existsSync(join(this.folder, 'config'))) this.lxc('lxc-stop', '-k');
    spawnSync('ip', ['link', 'del', this.name]);
    rmSync(this.folder, { recursive: true, force: true });
  }
}
