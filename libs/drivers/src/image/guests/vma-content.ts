import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import type { ArrivingFile } from '../archive/arriving-file.js';
import { hasAt } from '../disks/disk-format.js';
import type { Staging } from '../foreign/staging.js';
import type { Guest, GuestDisk } from '../parsers/guest.js';
import { extractVma, parseTpmState } from '../parsers/run-parser.js';
import { mkdir, open, symlink, writeFile } from '../../host/lanes/files.js';
import type { GuestContent, NewVolume, WantedContent } from './guest-content.js';

/** Of the volumes for UEFI variables and TPM state, which a storage may have rounded up. */
const STATE_BYTES_MAX = 4 * 1024 ** 2;
const UEFI_STORE = 'proxmox.fd';

/** The disks of a VMA archive. They are interleaved, so the further volumes are created empty, and one pass with the root disk fills all. */
export class VmaContent implements GuestContent {
  readonly sizes = new Map<string, number>();
  readonly needsEfi = false;
  /** By device: the files with the UEFI variables and the TPM state. */
  private readonly states = new Map<string, string>();

  constructor(
    private readonly upload: ArrivingFile,
    private readonly guest: Guest,
    private readonly staging: Staging,
  ) {}

  async write(disk: GuestDisk, to: NewVolume, wanted: WantedContent): Promise<void> {
    const path = disk.file === undefined ? undefined : await to.disk.renew(disk.bytes ?? 0);
    if (disk !== wanted.disks[0]) return;
    const targets = new Map<string, string>();
    for (const one of wanted.disks) if (one.file !== undefined) targets.set(one.file, (one === disk && path) || (await wanted.pathOf(one)));
    await this.extract(targets);
    await this.writeUefiVariables(to.directory);
    if (wanted.tpmDevice !== undefined) await this.writeTpmState(join(to.directory, `tpm.${wanted.tpmDevice}`));
  }

  private async extract(disks: ReadonlyMap<string, string>): Promise<void> {
    const { signal, room } = this.staging.options;
    for (const device of [this.guest.uefiVariables?.value, this.guest.tpm?.value]) {
      if (!device) continue;
      const path = this.staging.newPath();
      await writeFile(path, '', { flag: 'wx', mode: 0o600 });
      this.states.set(device, path);
    }
    const onWritten = (bytes: number, readBytes: number): void => {
      // The volumes have no rows yet, and a client can keep them so by not sending.
      room?.take(bytes);
      this.staging.report('Unpacking', readBytes, this.upload.bytes);
    };
    await extractVma(this.upload, new Map([...this.states, ...disks]), { signal, onWritten });
  }

  private async stateOf(device: string | undefined): Promise<Buffer | undefined> {
    const path = this.states.get(device ?? '');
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
