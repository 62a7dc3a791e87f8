import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { readSmallFile } from '../../../host/files/if-present.js';
import { HelperGroup, removeHelperGroup } from '../../../host/helpers/helper-group.js';
import { killRecorded, readHelperRecord } from '../../../host/helpers/helper-record.js';
import { type Command, launchDetached, launchForking, withLastLine } from '../../../host/helpers/launch.js';
import { Helper } from '../../../host/helpers/supervisor.js';
import type { ProcessIdentity } from '../../../host/kernel/detached.js';
import { existsSync, readdirSync } from '../../../host/lanes/blocking.js';
import { rm } from '../../../host/lanes/files.js';
import { VmConfinement } from './vm-confinement.js';

export const VSOCK_RECORD = 'agent-vsock.pid';
/** The arguments for a successor. Only a helper for the kernel's vsock can have one. */
export const VSOCK_SUCCESSOR = 'agent-vsock.json';
const CPU_PERIOD_US = 100_000;

type DeviceKind = 'virtiofsd' | 'swtpm';

/** @param folder The names of sockets are relative to it, and so they are short. */
export function launchVsock(sidecarPath: string, folder: string, words: readonly string[]): ReturnType<typeof launchForking> {
  const failure = "Failed to connect the VM's agent";
  return launchForking([sidecarPath, 'vsock', VSOCK_RECORD, ...words], join(folder, VSOCK_RECORD), failure, { cwd: folder });
}

/** The programs beside one VM's QEMU, which end with it. That of a device has the record `KIND.DEVICE`. */
export class HelperProcesses {
  /** The VM's run directory, in which they are started. */
  readonly folder: string;
  readonly sidecarPath: string;
  readonly confinement: VmConfinement;
  /** By the paths of their records. */
  private readonly supervised = new Map<string, Helper>();
  private readonly group: HelperGroup;
  /** Empty for an adopted VM, whose group has them already. */
  private limits: Readonly<Record<string, string>> = {};
  private qemu: ProcessIdentity | undefined;

  constructor(
    { runDir, sidecarPath }: { readonly runDir: string; readonly sidecarPath: string },
    private readonly key: string,
  ) {
    this.sidecarPath = sidecarPath;
    this.folder = join(runDir, key);
    this.confinement = new VmConfinement(this.folder);
    this.group = new HelperGroup(key, (file) => this.limits[file]);
  }

  /** Twice the VM's memory, because the guest's pages that a helper touches first count for that helper. */
  limit(cpus: number, memoryBytes: number): Promise<void> {
    this.limits = { 'cpu.max': `${cpus * CPU_PERIOD_US} ${CPU_PERIOD_US}`, 'memory.max': String(2 * memoryBytes) };
    return this.group.followLimits();
  }

  /** Starts virtiofsd. @returns Its socket, in the VM's run directory. @throws Fault naming the device */
  async start(device: string, command: (socket: string) => Command): Promise<string> {
    const socket = this.socketOf(device);
    await rm(join(this.folder, socket), { force: true });
    await this.launch('virtiofsd', device, command(socket), 'share the directory', {
      isReady: () => existsSync(join(this.folder, socket)),
    });
    if (this.qemu !== undefined) this.supervise(this.qemu);
    return socket;
  }

  /** Starts swtpm, which is connected already: it has the socket as descriptor 3. @param cwd The directory with its state. */
  async startConnected(device: string, argv: Command, cwd: string, socket: number): Promise<void> {
    // A spawn waits until the child has entered its directory, and this one is in a pool.
    const command = ['env', `--chdir=${cwd}`, ...(await this.confinement.tpm(argv, cwd))] as const;
    await this.launch('swtpm', device, command, 'emulate the TPM', { isReady: () => true, descriptors: [socket] });
  }

  /** Call when QEMU runs. */
  supervise(qemu: ProcessIdentity): void {
    this.qemu = qemu;
    const guest = { init: qemu, charge: (pid: number) => this.group.join(pid) };
    for (const { record, kind, device } of this.recorded().filter((one) => !this.supervised.has(one.record))) {
      const start = kind === 'vsock' ? this.vsockRestart(qemu) : undefined;
      this.supervised.set(record, new Helper({ kind, name: this.key, device, guest, find: () => readHelperRecord(record), start }).keep());
    }
  }

  async release(): Promise<void> {
    for (const helper of this.supervised.values()) await helper.release();
  }

  /** @param device Default: all. */
  async end(device?: string): Promise<void> {
    for (const { record } of this.recorded().filter((one) => device === undefined || one.device === device)) {
      await this.supervised.get(record)?.release();
      this.supervised.delete(record);
      killRecorded(record);
      await rm(record, { force: true });
    }
    await (device === undefined ? removeHelperGroup(this.key) : rm(join(this.folder, this.socketOf(device)), { force: true }));
  }

  private vsockRestart({ pid, startTicks }: ProcessIdentity): (() => Promise<ProcessIdentity>) | undefined {
    const words = readSmallFile(join(this.folder, VSOCK_SUCCESSOR));
    if (words === undefined) return undefined;
    return () => launchVsock(this.sidecarPath, this.folder, [...(JSON.parse(words) as string[]), String(pid), startTicks]);
  }

  private async launch(
    kind: DeviceKind,
    device: string,
    argv: Command,
    purpose: string,
    options: { readonly isReady: () => boolean; readonly descriptors?: readonly number[] },
  ): Promise<void> {
    const failure = (how: string, output: string): Fault =>
      new Fault('internal', `Failed to ${purpose} of device "${device}": ${argv[0]}: ${withLastLine(how, output)}`);
    const files = { log: join(this.folder, `${this.socketOf(device)}.log`), record: this.recordOf(kind, device), cwd: this.folder };
    await launchDetached(argv, { ...files, ...options, failure });
  }

  /** Not the same in two directories: QEMU's own virtiofsd keeps a lock for each name, whatever directory the socket is in. */
  private socketOf(device: string): string {
    return `fs-${createHash('sha256').update(`${this.folder}/${device}`).digest('hex').slice(0, 16)}`;
  }

  private recordOf(kind: DeviceKind, device: string): string {
    return join(this.folder, `${kind}.${encodeURIComponent(device)}`);
  }

  private recorded(): { readonly record: string; readonly kind: DeviceKind | 'vsock'; readonly device?: string }[] {
    // With the slash: an instance may have the name of one of the fence's files.
    if (!existsSync(`${this.folder}/`)) return [];
    return readdirSync(this.folder).flatMap((name) => {
      const record = join(this.folder, name);
      const [, kind, device = ''] = /^(virtiofsd|swtpm)\.(.+)$/.exec(name) ?? [];
      if (kind !== undefined) return { record, kind: kind as DeviceKind, device: decodeURIComponent(device) };
      return name === VSOCK_RECORD ? { record, kind: 'vsock' as const } : [];
    });
  }
}
