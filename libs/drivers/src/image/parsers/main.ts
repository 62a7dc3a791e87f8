/**
 * The process that parses files of other hypervisors, without privileges. `run-parser.ts` starts it with a command and the file as its
 * standard input. It answers with lines of JSON: `{ written }` for progress, then `{ result }` or `{ refused }`.
 */
import { fdatasyncSync, fstatSync, openSync, readSync, writeSync } from 'node:fs';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { guestText } from '@incus/base/guest-files.js';
import { FILE_LINE, isContainerConfig, proxmoxFiles } from '@incus/base/proxmox-files.js';
import { NOBODY } from '../../host/programs/confinement.js';
import { ByteSource } from '../archive/byte-source.js';
import { findEfiLoader } from './efi-loader.js';
import type { Guest } from './guest.js';
import { readOvf } from './ovf.js';
import { readProxmoxContainer } from './proxmox-container.js';
import { readProxmoxVm } from './proxmox-vm.js';
import { permanentTpmState } from './tpm-state.js';
import { readVmaExtents, readVmaHeader, type VmaSource } from './vma.js';
import { readVmdkDescriptor } from './vmdk-descriptor.js';
import { readVmx } from './vmx.js';

const VM_CONFIG = 'qemu-server.conf';
/** No fixed header of a VMA archive is longer. */
const HEADER_BYTES = 12_288;

const say = (message: object): Promise<void> =>
  new Promise((resolve) => process.stdout.write(`${JSON.stringify(message)}\n`, () => resolve()));
const input = (): ByteSource => new ByteSource(process.stdin);
const whole = (): Promise<Buffer> => input().read(Infinity);

/** Reads a file or a pipe. The data of all extents shares one buffer. */
class BlockingInput implements VmaSource {
  private readonly shared = Buffer.allocUnsafe(4 * 1024 * 1024);
  consumed = 0;

  read(length: number): Promise<Buffer> {
    const data = length > HEADER_BYTES && length <= this.shared.length ? this.shared : Buffer.allocUnsafe(length);
    let filled = 0;
    for (let got = -1; got !== 0 && filled < length; filled += got) got = readSync(0, data, filled, length - filled, null);
    this.consumed += filled;
    return Promise.resolve(data.subarray(0, filled));
  }
}

/** Where the kernel has no sandbox, the process starts as root. */
function dropPrivileges(): void {
  if (process.getuid?.() !== 0) return;
  process.setgroups?.([]);
  process.setgid?.(NOBODY);
  process.setuid?.(NOBODY);
}

async function describeVma(): Promise<Guest[]> {
  const { files, devices } = await readVmaHeader(input());
  const text = files.get(VM_CONFIG);
  if (text === undefined) throw invalid(`The Proxmox backup (VMA) has no ${VM_CONFIG}`);
  const sizes = new Map([...devices.values()].map(({ name, bytes }) => [name, bytes]));
  return [readProxmoxVm(text, { devices: sizes, otherFiles: [...files.keys()].filter((name) => name !== VM_CONFIG) })];
}

/** @param present The files beside the configuration, as JSON. Empty: those that the client has listed in it, if any. */
async function describeProxmox(present: string): Promise<Guest[]> {
  const text = guestText(await whole());
  const listed = text.split('\n').flatMap((line) => (line.startsWith(FILE_LINE) ? line.slice(FILE_LINE.length) : []));
  const files = proxmoxFiles(text, present === '' ? listed : (JSON.parse(present) as string[]));
  const hasFirewall = files.delete('firewall');
  if (isContainerConfig(text)) return [readProxmoxContainer(text, hasFirewall)];
  if (present === '' && listed.length === 0) return [readProxmoxVm(text)];
  const devices = new Map([...files.keys()].map((device) => [device, undefined]));
  return [readProxmoxVm(text, { devices, otherFiles: hasFirewall ? ['qemu-server.fw'] : [] })];
}

/** @param targets Descriptors by device. The other devices are only checked. */
async function extractVma(targets: ReadonlyMap<string, number>): Promise<void> {
  const source = new BlockingInput();
  for await (const pieces of readVmaExtents(source, await readVmaHeader(source))) {
    let written = 0;
    for (const { device, at, data } of pieces) {
      const target = targets.get(device);
      if (target === undefined) continue;
      for (let done = 0; done < data.length;) done += writeSync(target, data, done, data.length - done, at + done);
      written += data.length;
    }
    if (written > 0) await say({ written });
  }
}

function readDisk(at: number, bytes: number): Buffer {
  const data = Buffer.alloc(bytes);
  if (Number.isSafeInteger(at + bytes)) readSync(0, data, 0, bytes, at);
  return data;
}

const COMMANDS = {
  ovf: async () => readOvf(await whole()),
  vmx: async () => [readVmx(await whole())],
  proxmox: describeProxmox,
  'proxmox-container': async (hasFirewall) => [readProxmoxContainer(guestText(await whole()), hasFirewall === 'true')],
  vma: describeVma,
  vmdk: async () => readVmdkDescriptor(await whole()),
  'tpm-state': async () => permanentTpmState(await whole())?.toString('base64'),
  'efi-loader': (suffix) => Promise.resolve(findEfiLoader(readDisk, suffix)),
} satisfies Record<string, (argument: string) => Promise<unknown>>;

export type Command = keyof typeof COMMANDS | 'extract-vma';

async function run(command: Command, argument: string): Promise<unknown> {
  if (command !== 'extract-vma') {
    dropPrivileges();
    return COMMANDS[command](argument);
  }
  const targets = new Map((JSON.parse(argument) as [string, string][]).map(([device, path]) => [device, openSync(path, 'r+')]));
  dropPrivileges();
  await extractVma(targets);
  // A write to a full pool of block devices fails only when it is flushed.
  for (const target of targets.values()) if (fstatSync(target).isBlockDevice()) fdatasyncSync(target);
  return undefined;
}

void run(process.argv[2] as Command, process.argv[3] ?? '')
  .then(
    (result) => say({ result: result ?? null }),
    (error: unknown) => {
      if (error instanceof Fault) return say({ refused: error.message });
      process.exitCode = 1;
      return new Promise<void>((resolve) => process.stderr.write(messageOf(error), () => resolve()));
    },
  )
  .then(() => process.exit());
