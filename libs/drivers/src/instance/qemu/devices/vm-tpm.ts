import type { Socket } from 'node:net';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ifInstalled, isPresent } from '../../../host/files/if-present.js';
import { libc } from '../../../host/libc.js';
import { descriptorOf } from '../../../host/sockets/peer-credentials.js';
import { NOBODY } from '../../../host/programs/confinement.js';
import { run } from '../../../host/programs/process.js';
import { socketPair } from '../../../host/sockets/unix-connection.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { HelperProcesses } from '../host/helper-processes.js';
import { deviceId, shortId } from '../options/qemu-names.js';
import { chardev, device as deviceWords, listed, type Words } from '../options/qemu-options.js';
import { giveToQemu } from '../host/qemu-user.js';
import { lstat, mkdir, readdir, rename, rm } from '../../../host/lanes/files.js';
import { provisionTpm } from './tpm-certificates.js';

/** A TPM whose swtpm runs. */
export interface ReadyTpm {
  readonly device: string;
  /** The descriptor of QEMU's connection to swtpm. */
  readonly descriptor: number;
}

const folderOf = (volumePath: string, device: string): string => join(volumePath, `tpm.${encodeURIComponent(device)}`);
const arriving = (folder: string): string => `${folder}.arriving`;

/** After a live migration, replaces the copied TPM state by the state that arrived with the memory. Safe to repeat. */
export async function keepArrivedTpm({ tpms, volumePath }: Pick<VmSpec, 'tpms' | 'volumePath'>): Promise<void> {
  for (const device of tpms) {
    const folder = folderOf(volumePath, device);
    // Nothing has arrived at the source of a move that failed.
    if (!(await isPresent(arriving(folder)))) continue;
    await rm(folder, { recursive: true, force: true });
    await rename(arriving(folder), folder);
  }
}

/**
 * Starts swtpm for a VM. Its state is in the VM's volume, and it can access only that directory: it gets a connected socket.
 * @param isArriving The source still has the state locked; it arrives with the VM's memory.
 * @returns The socket for QEMU, which the caller closes. @throws Fault naming the device
 */
export async function serveTpm(
  helpers: HelperProcesses,
  { tpms, volumePath, tpmAuthority }: VmSpec,
  { runFolder, isArriving }: { readonly runFolder: string; readonly isArriving: boolean },
): Promise<Socket | undefined> {
  const [device, second] = tpms;
  if (device === undefined) return undefined;
  if (second !== undefined) throw new Fault('invalid', `A VM has one TPM: remove device "${second}"`);
  if ((await ifInstalled(run(['swtpm', '--version']))) === undefined)
    throw new Fault('invalid', `Device "${device}" needs swtpm: install the package "swtpm"`);
  const kept = folderOf(volumePath, device);
  await rm(arriving(kept), { recursive: true, force: true });
  const folder = isArriving ? arriving(kept) : kept;
  await mkdir(folder, { recursive: true, mode: 0o700 });
  // An imported volume may hold a link here, and files of root: stock servers run swtpm as root.
  if (!(await lstat(folder)).isDirectory()) throw new Fault('invalid', `The state of TPM "${device}" is not a directory`);
  if (tpmAuthority !== undefined && !isArriving && (await readdir(folder)).length === 0)
    await provisionTpm(folder, tpmAuthority, runFolder);
  await giveToQemu(folder);
  const { own, other } = await socketPair(runFolder, { areForOthers: true });
  try {
    libc().setBlocking(descriptorOf(other));
    const options = [
      '--tpm2',
      '--terminate',
      '--runas',
      String(NOBODY),
      '--tpmstate',
      'dir=.,mode=0600',
      '--ctrl',
      'type=unixio,clientfd=3',
    ];
    await helpers.startConnected(device, ['swtpm', 'socket', ...options], folder, descriptorOf(other));
    return own;
  } catch (error) {
    own.destroy();
    throw error;
  } finally {
    other.destroy();
  }
}

/** With the names that stock gives them. */
export function tpmWords({ device: name, descriptor }: ReadyTpm, architecture: string): Words {
  const [socket, backend] = [`qemu_tpm-chardev_${shortId(name)}`, `qemu_tpm-tpmdev_${shortId(name)}`];
  return [
    ...chardev({ backend: 'socket', id: socket, fd: descriptor }),
    ...listed('-tpmdev', 'emulator', { id: backend, chardev: socket }),
    ...deviceWords({ driver: architecture === 'x86_64' ? 'tpm-crb' : 'tpm-tis-device', id: deviceId(name), tpmdev: backend }),
  ];
}
