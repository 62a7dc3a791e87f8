/**
 * How long a virtual machine stands still when it moves while it runs: from the moment that the source's QEMU stops the guest until the
 * target's lets it run, by QEMU's own clock. Beside it two bare QEMUs on the same host, with as much memory and the same devices, but
 * without disks.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { MachineMembers } from '../fixtures/machine-members.js';
import { machineFiles } from '../fixtures/machine.js';
import { until } from '../fixtures/until.js';

const ROUNDS = 5;
const MEMORY_MIB = 512;
/** For a guest to be at rest after it has booted. */
const REST_MS = 20_000;

interface Message {
  readonly event?: string;
  readonly timestamp?: { readonly seconds: number; readonly microseconds: number };
}

/** A monitor of QEMU, for as long as its process lives. */
class Monitor {
  private readonly events: Message[] = [];
  private received = '';

  private constructor(private readonly socket: Socket) {
    socket.on('error', () => socket.destroy());
    socket.setEncoding('utf8').on('data', (text: string) => {
      const lines = (this.received + text).split('\n');
      this.received = lines.pop() ?? '';
      for (const line of lines) this.events.push(JSON.parse(line) as Message);
    });
    this.run('qmp_capabilities');
  }

  static async open(path: string): Promise<Monitor> {
    await until(() => existsSync(path), 60_000, `QEMU to make ${path}`);
    return new Monitor(connect(path));
  }

  run(execute: string, given: object = {}): void {
    this.socket.write(`${JSON.stringify({ execute, arguments: given })}\n`);
  }

  /** @returns When it last happened, in milliseconds. */
  async timeOf(event: string): Promise<number> {
    const found = (): Message | undefined => this.events.findLast((message) => message.event === event);
    await until(() => found() !== undefined, 60_000, event);
    const { seconds = 0, microseconds = 0 } = found()?.timestamp ?? {};
    return seconds * 1000 + microseconds / 1000;
  }

  close(): void {
    this.socket.destroy();
  }
}

/** What every machine of ours has: loading the state of its devices is a good part of the time that QEMU needs. */
const PORTS = Array.from(
  { length: 13 },
  (_, index) => `pcie-root-port,id=port${index},chassis=${index},addr=${1 + (index >> 3)}.${index % 8}`,
);
const DEVICES = [
  ...PORTS.map((port, index) => (index % 8 === 0 ? `${port},multifunction=on` : port)),
  'virtio-balloon-pci,bus=port0,addr=0.0,multifunction=on',
  ...['virtio-rng-pci', 'virtio-keyboard-pci', 'virtio-tablet-pci', 'virtio-serial-pci', 'qemu-xhci'].map(
    (driver, index) => `${driver},bus=port0,addr=0.${index + 1}`,
  ),
  ...['virtio-scsi-pci', 'virtio-net-pci', 'virtio-vga'].map((driver, index) => `${driver},bus=port${index + 1}`),
];

export async function pausesOfOurs(): Promise<number[]> {
  const members = await MachineMembers.start(['-c', `limits.memory=${MEMORY_MIB}MiB`]);
  const pauses: number[] = [];
  try {
    await pause(REST_MS);
    for (let round = 0; round < ROUNDS; round++) {
      const [from, to] = round % 2 === 0 ? [0, 1] : [1, 0];
      const socketOf = (index: number): string => join(members.member(index).dir, 'run/v1/qemu.files');
      const source = await Monitor.open(socketOf(from));
      const move = members.member(from).incusInBackground(['move', 'v1', '--target', `m${to + 1}`]);
      const target = await Monitor.open(socketOf(to));
      if ((await move) !== 0) throw new Error('the machine did not move');
      pauses.push((await target.timeOf('RESUME')) - (await source.timeOf('STOP')));
      for (const monitor of [source, target]) monitor.close();
      await members.answers();
      await pause(REST_MS / 4);
    }
  } finally {
    await members.dispose();
  }
  return pauses;
}

export async function pausesOfQemu(): Promise<number[]> {
  const { kernel, initrd, commandLine } = machineFiles();
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-bench-'));
  const started: ChildProcess[] = [];
  const start = async (name: string, more: readonly string[]): Promise<Monitor> => {
    const options = ['-machine', 'q35,accel=tcg', '-cpu', 'max', '-m', `${MEMORY_MIB}`, '-nodefaults', '-display', 'none'];
    const devices = DEVICES.flatMap((device) => ['-device', device]);
    const boot = ['-kernel', kernel, '-initrd', initrd, '-append', commandLine, '-qmp', `unix:${join(folder, name)},server=on,wait=off`];
    started.push(spawn('qemu-system-x86_64', [...options, ...devices, ...boot, ...more], { stdio: 'ignore' }));
    return Monitor.open(join(folder, name));
  };
  const pauses: number[] = [];
  try {
    let source = await start('0', []);
    await pause(3 * REST_MS);
    for (let round = 1; round <= ROUNDS; round++) {
      const uri = `unix:${join(folder, `${round}.memory`)}`;
      const target = await start(`${round}`, ['-incoming', uri]);
      await until(() => existsSync(join(folder, `${round}.memory`)), 60_000, 'QEMU to listen');
      source.run('migrate', { uri });
      pauses.push((await target.timeOf('RESUME')) - (await source.timeOf('STOP')));
      source.run('quit');
      source = target;
      await pause(REST_MS / 4);
    }
  } finally {
    for (const one of started) one.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  }
  return pauses;
}
