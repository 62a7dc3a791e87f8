import { mkdir, open, rm, stat, symlink, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { copyDisk } from '../../disk/disk-content.js';
import { hasAt } from '../disks/disk-format.js';
import type { Staging } from '../foreign/staging.js';
import type { Guest, GuestDisk } from '../parsers/guest.js';
import { extractVma, parseTpmState } from '../parsers/run-parser.js';
import type { GuestContent, NewVolume, WantedContent } from './guest-content.js';

/** Of the volumes for UEFI variables and TPM state, which a storage may have rounded up. */
const STATE_BYTES_MAX = 4 * 1024 ** 2;
const UEFI_STORE = 'proxmox.fd';

/**
 * The disks of a VMA archive. They are interleaved, and volumes are made one after the other. So the archive is read once: the disk of the
 * first volume is written in place, and the others wait in staged files.
 */
export class VmaContent implements GuestContent {
  readonly sizes = new Map<string, number>();
  readonly needsEfi = false;
  /** By device. Undefined until the archive has been read. */
  private staged: ReadonlyMap<string, string> | undefined;

  constructor(
    private readonly file: string,
    private readonly guest: Guest,
    private readonly staging: Staging,
  ) {}

  async write(disk: GuestDisk, to: NewVolume, wanted: WantedContent): Promise<void> {
    const path = this.staged?.get(disk.file ?? '');
    if (path !== undefined) {
      this.staging.options.onProgress?.(`Writing ${disk.id}`, 0);
      await copyDisk(path, to.disk, this.staging.options.signal);
      await rm(path);
    }
    this.staged ??= await this.extract(disk, to, wanted);
    if (disk !== wanted.disks[0]) return;
    await this.writeUefiVariables(to.directory);
    if (wanted.tpmDevice !== undefined) await this.writeTpmState(join(to.directory, `tpm.${wanted.tpmDevice}`));
  }

  private async extract(first: GuestDisk, to: NewVolume, { disks }: WantedContent): Promise<ReadonlyMap<string, string>> {
    const { signal, room, onProgress } = this.staging.options;
    const staged = new Map<string, string>();
    const states = [this.guest.uefiVariables, this.guest.tpm].map((state) => ({ file: state?.value, bytes: 0 }));
    for (const { file, bytes } of [...disks.filter((disk) => disk !== first), ...states]) {
      if (!file) continue;
      const path = this.staging.newPath();
      await writeFile(path, '', { flag: 'wx', mode: 0o600 });
      await truncate(path, bytes);
      staged.set(file, path);
    }
    const targets = new Map(staged);
    if (first.file !== undefined) targets.set(first.file, await to.disk.renew(first.bytes ?? 0));
    const { size } = await stat(this.file);
    const onWritten = (device: string, bytes: number, readBytes: number): void => {
      if (staged.has(device)) room?.take(bytes);
      onProgress?.('Unpacking', readBytes / size);
    };
    await extractVma(this.file, targets, { signal, onWritten });
    return staged;
  }

  private async stateOf(device: string | undefined): Promise<Buffer | undefined> {
    const path = this.staged?.get(device ?? '');
    if (path === undefined) return undefined;
    const file = await open(path);
    try {
      // Zeros at its end were not written.
      return (await file.read(Buffer.alloc(STATE_BYTES_MAX), 0, STATE_BYTES_MAX, 0)).buffer;
    } finally {
      await file.close();
    }
  }

  /** The first start copies the variables into the store of this server's firmware. */
  private async writeUefiVariables(volume: string): Promise<void> {
    const store = await this.stateOf(this.guest.uefiVariables?.value);
    if (store === undefined || isBlank(store)) return;
    if (!hasAt(store, 40, '_FVH'))
      throw invalid('The UEFI variables in the backup are damaged. Remove the EFI disk in Proxmox, and make a new backup');
    // The header of the firmware volume has its length.
    await writeFile(join(volume, UEFI_STORE), store.subarray(0, store.readUInt32LE(32)), { flag: 'wx', mode: 0o600 });
    await symlink(UEFI_STORE, join(volume, 'qemu.nvram'));
  }

  private async writeTpmState(folder: string): Promise<void> {
    const store = await this.stateOf(this.guest.tpm?.value);
    const state = store && (await parseTpmState(store, this.staging.options.signal));
    if (state === undefined) return;
    await mkdir(folder, { mode: 0o700 });
    await writeFile(join(folder, 'tpm2-00.permall'), state, { flag: 'wx', mode: 0o600 });
  }
}

const isBlank = (store: Buffer): boolean => store.subarray(0, 4096).every((byte) => byte === 0 || byte === 0xff);
