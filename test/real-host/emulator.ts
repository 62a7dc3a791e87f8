import { execFileSync, spawn } from 'node:child_process';
import { closeSync, copyFileSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { inspectProcess } from '@incus/drivers/host/kernel/detached.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';
import { execute, quote } from './command.js';
import { NEIGHBOUR_ADDRESS, SERVER_ADDRESS } from './recipes.mjs';

export const NEIGHBOUR_NAME = 'neighbour.test';
const SNAPSHOT = 'saved';

const KERNEL_OPTIONS = [
  'console=ttyS0 loglevel=3 systemd.show_status=error',
  // With random addresses, QEMU would translate the code of each process again.
  'norandmaps',
  // A busy host is no hardware fault.
  'no_timer_check nowatchdog tsc=reliable systemd.default_device_timeout_sec=600 systemd.default_timeout_start_sec=600',
  // Each of these saves seconds of a boot.
  'mitigations=off init_on_alloc=0 cryptomgr.notests lsm=landlock,lockdown,yama,apparmor systemd.ssh_auto=no systemd.getty_auto=no',
  'modprobe.blacklist=lpc_ich,powernow_k8,acpi_cpufreq,psmouse,pcspkr,evdev,joydev,serio_raw,button,efi_pstore',
  'systemd.mask=getty.target systemd.mask=modprobe@drm.service',
  // So does mounting the root without the udev of the initramfs.
  'rdinit=/bin/sh -- -c "modprobe -a virtio_blk crc32c ext4; mount -t devtmpfs dev /dev; mount -t ext4 /dev/vda /root;',
  'mount -o move /dev /root/dev; exec run-init /root /sbin/init"',
];

/** A saved state fits only this hardware. The features of newer CPUs are slow to emulate. */
export const HARDWARE =
  `-nodefaults -display none -accel tcg -M q35,sata=off,smbus=off -cpu qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,-svm -smp 1 -m 3072 -device virtio-rng-pci
  -drive if=virtio,file=disk.qcow2,cache=unsafe -serial file:console.log -qmp unix:qmp.socket,server,nowait
  -netdev tap,id=lan,ifname=lan,script=no,downscript=no -device virtio-net-pci,netdev=lan,romfile=`.split(/\s+/);

/**
 * QEMU and the neighbour, in network and PID namespaces of their own. The directory has their files, and the scripts `run`, `lan` and
 * `stop`, which also serve a developer.
 */
export class Emulator {
  /** @param isKept It outlives this process. */
  constructor(
    readonly directory: string,
    readonly isKept: boolean,
  ) {}

  path(name: string): string {
    return join(this.directory, name);
  }

  get isRunning(): boolean {
    if (!existsSync(this.path('pid'))) return false;
    return inspectProcess(Number(readFileSync(this.path('pid'), 'utf8')))?.argv.includes(this.directory) ?? false;
  }

  /**
   * @param disk The directory that `disk.mjs` has made.
   * @param saved A directory that {@link save} has filled. Without it the server boots.
   */
  async start(disk: string, saved: string | undefined): Promise<void> {
    mkdirSync(this.path('www'), { recursive: true, mode: 0o700 });
    writeFileSync(this.path('www/index.html'), 'neighbour\n');
    rmSync(this.path('qmp.socket'), { force: true });
    const overlay = this.path('disk.qcow2');
    if (saved !== undefined) copyFileSync(join(saved, 'disk.qcow2'), overlay);
    else execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', '-F', 'qcow2', '-b', join(disk, 'disk.qcow2'), overlay]);
    const qemu = ['qemu-system-x86_64', '-name', this.directory, ...HARDWARE];
    qemu.push('-kernel', join(disk, 'kernel'), '-initrd', join(disk, 'initrd'), '-append', KERNEL_OPTIONS.join(' '));
    if (saved !== undefined) qemu.push('-loadvm', SNAPSHOT);
    const namespaces = ['unshare', '--net', '--pid', '--kill-child'];
    const neighbour = ['sh', join(ROOT, 'test/real-host/neighbour.sh'), NEIGHBOUR_ADDRESS, NEIGHBOUR_NAME];
    const log = openSync(this.path('qemu.log'), 'w');
    const args = ['--pdeathsig', this.isKept ? 'clear' : 'KILL', ...namespaces, ...neighbour, ...qemu];
    const child = spawn('setpriv', args, { cwd: this.directory, stdio: ['ignore', log, log], detached: true });
    child.unref();
    closeSync(log);
    this.writeScripts(disk, String(child.pid));
    // Before that, `lan` could enter the network of this process.
    await until(() => child.exitCode !== null || existsSync(this.path('qmp.socket')), 20_000, 'QEMU to start');
    this.requireRunning();
  }

  private writeScripts(disk: string, pid: string): void {
    const config = `User root
      IdentityFile "${disk}/key"
      UserKnownHostsFile "${disk}/host-key"
      IdentityAgent none
      KexAlgorithms curve25519-sha256
      BatchMode yes
      LogLevel ERROR
      ConnectTimeout 60
      ServerAliveInterval 60
      ControlMaster auto
      ControlPath "${this.path('ssh.socket')}"
      ControlPersist yes\n`;
    writeFileSync(this.path('ssh.conf'), config);
    writeFileSync(this.path('pid'), pid);
    const ssh = `ssh -F ${quote(this.path('ssh.conf'))} ${SERVER_ADDRESS}`;
    const ifRunning = `grep -qsaF ${quote(this.directory)} /proc/${pid}/cmdline || { echo 'The server does not run' >&2; exit 125; }`;
    const scripts = {
      lan: `${ifRunning}\nexec nsenter --net --target ${pid} "$@"`,
      run: `exec ${quote(this.path('lan'))} ${ssh} "$@"`,
      stop: `${ssh} -q -O exit\n${ifRunning}\nkill -KILL ${pid}`,
    };
    for (const [name, script] of Object.entries(scripts)) writeFileSync(this.path(name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  requireRunning(): void {
    if (!this.isRunning) throw new Error(`QEMU has ended:\n${readFileSync(this.path('qemu.log'), 'utf8')}`);
  }

  /** Closes the shared SSH connection, if there is one. */
  async disconnect(): Promise<void> {
    await execute([this.path('run'), '-O', 'exit']);
  }

  /** Writes the disk to a directory, with the memory as a snapshot inside it. QEMU ends. */
  async save(target: string): Promise<void> {
    await this.disconnect();
    const commands = [
      { execute: 'qmp_capabilities' },
      { execute: 'stop' },
      { execute: 'human-monitor-command', arguments: { 'command-line': `savevm ${SNAPSHOT}` } },
      { execute: 'quit' },
    ];
    const socket = connect(this.path('qmp.socket'));
    socket.write(commands.map((command) => JSON.stringify(command)).join('\n'));
    const answers = await text(socket);
    if (!answers.includes('"return": ""')) throw new Error(`QEMU could not save the server:\n${answers}`);
    await until(() => !this.isRunning, 20_000, 'QEMU to end');
    copyFileSync(this.path('disk.qcow2'), join(target, 'disk.qcow2'));
  }

  /** Cuts the power, and deletes the directory. */
  async remove(): Promise<void> {
    if (existsSync(this.path('stop'))) await execute([this.path('stop')]);
    await until(() => !this.isRunning, 20_000, 'QEMU to end');
    rmSync(this.directory, { recursive: true, force: true });
  }
}
