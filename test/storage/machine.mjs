import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { machineImage } from './machine-image.mjs';

/**
 * @typedef {object} MachineOptions
 * @property {readonly string[]} modules Kernel modules to load, besides those for the disks.
 * @property {number} [memoryMib]
 * @property {string} [image] The kind of VM: see machine-image.mjs.
 * @property {readonly string[]} [hardware] More options for QEMU.
 * @property {string} [kernelOptions] More options for the kernel.
 */

/** The size of the sparse disk that is mounted at /mnt. */
const DISK_BYTES = 4 * 1024 ** 3;
/**
 * Without no_timer_check a busy host can hang the boot. With norandmaps programs lie at the same addresses each time, so that QEMU
 * need not translate them again: starting one takes a third of the time. Without tsc=reliable a busy host makes the kernel
 * switch to a clock that is slow to emulate.
 */
const KERNEL_OPTIONS = 'console=ttyS0 panic=-1 no_timer_check tsc=reliable cryptomgr.notests norandmaps';
/** Options for a VM without nested VMs. One plain CPU is faster to emulate. */
export const LEAN = { hardware: ['-smp', '1', '-cpu', 'qemu64'], kernelOptions: 'mitigations=off init_on_alloc=0' };
/** The same CPU with the features that KVM needs for nested VMs. */
export const NESTING_CPU = ['-smp', '1', '-cpu', 'qemu64,+svm,+npt'];
/** What the files of the payload may need beside their own size. */
const SLACK_BYTES = 32 * 1024 ** 2;

/**
 * Boots the VM and runs `command`, a file in the directory `payload`, which the VM sees as /payload.
 * @param {MachineOptions & { payload: string, command: string, limitMs: number, signal?: AbortSignal }} options
 * @param {(line: string) => void} onLine Called with each line that the command prints.
 * @returns The command's exit status and the kernel's console output.
 */
export async function runInMachine(
  { payload, command, modules, limitMs, signal, memoryMib = 2048, image: name = 'storage', hardware = [], kernelOptions = '' },
  onLine,
) {
  const image = await machineImage(name);
  const work = await mkdtemp(join(tmpdir(), 'incus-ts-machine-'));
  try {
    // In one step with the image below, because two machines may share a payload.
    execFileSync('install', [join(import.meta.dirname, 'machine-start.sh'), join(payload, 'start')]);
    const disks = /** @type {const} */ ([join(image, 'root.img'), join(work, 'payload.img'), join(work, 'disk.img')]);
    const bytes = Number(execFileSync('du', ['-sb', payload], { encoding: 'utf8' }).split('\t')[0]);
    execFileSync('truncate', ['-s', String(Math.ceil((bytes * 1.1 + SLACK_BYTES) / 4096) * 4096), disks[1]]);
    execFileSync('mkfs.ext4', ['-q', '-F', '-O', '^has_journal', '-d', payload, disks[1]]);
    execFileSync('truncate', ['-s', String(DISK_BYTES), disks[2]]);
    const machine = spawn(
      'qemu-system-x86_64',
      [
        ...['-nodefaults', '-display', 'none', '-no-reboot', '-M', 'q35,hpet=off', '-smp', '2', '-m', String(memoryMib), '-nic', 'none'],
        ...['-accel', 'tcg,thread=multi', '-cpu', 'max'],
        ...['-kernel', join(image, 'vmlinuz'), '-initrd', join(image, 'initrd.gz')],
        ...['-append', `${KERNEL_OPTIONS} payload.command=${command} payload.modules=${modules.join(',')} ${kernelOptions}`],
        // Writes are discarded when the VM ends, because the first disk belongs to the cache.
        ...disks.flatMap((file) => ['-drive', `if=virtio,format=raw,file=${file},cache=unsafe,snapshot=on`]),
        ...['-device', 'virtio-rng-pci', ...hardware],
        ...['-serial', `file:${join(work, 'console')}`, '-serial', 'stdio', '-serial', `file:${join(work, 'status')}`],
      ],
      { stdio: ['ignore', 'pipe', 'inherit'], env: { ...process.env, TMPDIR: work } },
    );
    const timer = setTimeout(() => machine.kill('SIGKILL'), limitMs);
    signal?.addEventListener('abort', () => machine.kill('SIGKILL'));
    const lines = createInterface({ input: machine.stdout });
    lines.on('line', onLine);
    await Promise.all([once(machine, 'exit'), once(lines, 'close')]);
    clearTimeout(timer);
    const status = (await readFile(join(work, 'status'), 'utf8')).trim();
    return { status: status === '' ? undefined : Number(status), console: await readFile(join(work, 'console'), 'utf8') };
  } finally {
    await rm(work, { recursive: true, force: true });
  }
}
