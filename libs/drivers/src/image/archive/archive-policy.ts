import { invalid } from '@incus/base/fault.js';
import type { TarEntry } from './tar-format.js';

/** Asked for each device node of an archive, by its path in the volume: whether to create it. */
export type KeepsNode = (path: string) => boolean;

/**
 * Where an archive is unpacked: the volume (unified image, or the metadata of a split one), or the `rootfs` below it; the volume of
 * a VM, without its disk; or a custom volume, which has nothing but a user's files, judged as those of a `rootfs`.
 */
export type ArchiveArea = 'volume' | 'rootfs' | 'machine' | 'custom';

export interface UnpackLimits {
  /** Stored bytes of all files together, in bytes. Holes are free. */
  readonly bytesMax: number;
  readonly entriesMax: number;
}

/** In a unified image, the disk of a VM. */
export const PACKED_DISK = 'rootfs.img';

/** Beside the `rootfs` of an application container. */
export const RUNTIME_CONFIG = 'config.json';

/** Settings of UEFI: a file named after those that the firmware came with, and a link that says which. */
const SETTINGS = /^[\w.-]+\.fd$/;
const SETTINGS_LINK = 'qemu.nvram';
/** Saved state, and the certificates that the agent in that state uses. */
const SAVED_GUEST = /^(state|agent(-client)?\.(crt|key))$/;
/** The keys of a TPM, without which an encrypted disk may be lost. */
const [TPM_FOLDER, TPM_FILE] = [/^tpm\.[^/]+$/, /^tpm\.[^/]+\/[^/]+$/];

const shown = (name: string): string => JSON.stringify(name.slice(0, 200));
const unsafe = (name: string, why: string) => invalid(`Unsafe entry in the image archive: ${shown(name)} ${why}`);

/**
 * The name relative to the target, without `.`, empty components and a leading slash (as GNU tar does). Empty for the
 * target itself.
 * @throws Fault `invalid` for a name that would leave the target
 */
export function normalName(name: string): string {
  if (name.includes('\0')) throw unsafe(name, 'holds a NUL');
  const parts = name.split('/').filter((part) => part !== '' && part !== '.');
  if (parts.includes('..')) throw unsafe(name, 'points upwards');
  return parts.join('/');
}

/** The directories above a name, outermost first. */
function* parentsOf(name: string): Generator<string> {
  for (let slash = name.indexOf('/'); slash >= 0; slash = name.indexOf('/', slash + 1)) yield name.slice(0, slash);
}

function belongsToMachine({ kind, linkName }: TarEntry, name: string): boolean {
  if (kind === 'file') return [SETTINGS, SAVED_GUEST, TPM_FILE].some((pattern) => pattern.test(name));
  if (kind === 'directory') return TPM_FOLDER.test(name);
  return kind === 'symlink' && name === SETTINGS_LINK && SETTINGS.test(linkName);
}

const plainAttributes = ({ xattrs }: TarEntry): TarEntry['xattrs'] =>
  xattrs.size === 0 ? xattrs : new Map([...xattrs].filter(([name]) => !name.startsWith('ceph.')));

const directoryFor = (entry: TarEntry, name: string): TarEntry => ({
  ...entry,
  kind: 'directory',
  name,
  linkName: '',
  mode: 0o755,
  uid: 0,
  gid: 0,
  storedBytes: 0,
  xattrs: new Map(),
  sparse: undefined,
});

/**
 * Decides what of a hostile image reaches the unpacking program. Pure; sees every entry once, in order, of both archives
 * of a split image, because the second is unpacked over what the first left.
 *
 * 1. No name leaves the volume: no `..`, leading slashes cut, also in the targets of hard links.
 * 2. Nothing is unpacked through a symbolic link, wherever it points: no parent of a name and no parent of a hard
 *    link's target may be a link that the image made. This is stricter than needed for links that stay inside; no
 *    archive made from a real tree has such entries.
 * 3. A path that was a link becomes nothing else, and a directory does not become a link. GNU tar makes some links last
 *    of all, over what a later entry of the same name brought: what is there in the end is not what the order says.
 * 4. Device nodes are left out, unless `keepsNode` wants them.
 *    So is everything below `dev`, as stock Incus does. Hard links to what was left out are left out. The
 *    device 0:0 stays: it is no device but how overlay file systems mark a deleted file.
 * 5. Outside the root file system only `metadata.yaml`, `templates`, `config.json` and the disk of a VM are taken, the second as
 *    a directory of plain files, the others as files: the daemon reads them on the host. A backup of a VM also brings
 *    the settings of its firmware with a link to them, its saved state and the keys of its agent and its TPM, all as plain files.
 * 6. Extended attributes named `ceph.*` are left out. On CephFS they set quotas, the OSD pool of the data and the metadata server.
 */
export class ArchivePolicy {
  /** All three hold names relative to the volume. */
  private readonly links = new Set<string>();
  private readonly directories = new Set<string>();
  private readonly omitted = new Set<string>();
  private bytes = 0;
  private entries = 0;

  constructor(
    private readonly limits: UnpackLimits,
    private readonly keepsNode: KeepsNode = () => false,
  ) {}

  /**
   * What may be unpacked into the area for this entry, names normalised; nothing: leave it out. Directories that the
   * archive takes for granted come first: left to the unpacking program, they would get their mode from our umask.
   */
  admit(entry: TarEntry, area: ArchiveArea): TarEntry[] {
    this.count(entry);
    const name = normalName(entry.name);
    if (name === '') return this.admitRoot(entry, area);
    const linkName = entry.kind === 'hardlink' ? normalName(entry.linkName) : entry.linkName;
    const inVolume = (relative: string): string => (area === 'volume' || area === 'machine' ? relative : `rootfs/${relative}`);
    this.check(entry, inVolume(name), inVolume(linkName));
    if (!this.isWanted(entry, inVolume(name), inVolume(linkName), area)) {
      this.omitted.add(inVolume(name));
      return [];
    }
    const implied = [...parentsOf(name)].filter((parent) => !this.directories.has(inVolume(parent)));
    this.remember(entry, inVolume(name), inVolume(linkName));
    return [...implied.map((parent) => directoryFor(entry, parent)), { ...entry, name, linkName, xattrs: plainAttributes(entry) }];
  }

  private count(entry: TarEntry): void {
    this.entries++;
    this.bytes += entry.storedBytes;
    if (this.entries > this.limits.entriesMax) throw invalid('The image has too many files');
    if (this.bytes > this.limits.bytesMax) throw invalid('The image is too large');
  }

  private admitRoot(entry: TarEntry, area: ArchiveArea): TarEntry[] {
    if (entry.kind !== 'directory') throw unsafe(entry.name, 'is not a directory');
    // The volume's own directory has the mode the daemon gives it; that of the root file system is the image's.
    return area === 'volume' || area === 'machine' ? [] : [{ ...entry, name: '.', xattrs: plainAttributes(entry) }];
  }

  private check(entry: TarEntry, name: string, linkName: string): void {
    if ((name === 'metadata.yaml' || name === PACKED_DISK || name === RUNTIME_CONFIG) && entry.kind !== 'file')
      throw unsafe(name, 'is not a file');
    if ((name === 'rootfs' || name === 'templates') && entry.kind !== 'directory') throw unsafe(name, 'is not a directory');
    if (name.startsWith('templates/') && entry.kind !== 'directory' && entry.kind !== 'file') throw unsafe(name, 'is not a file');
    for (const parent of parentsOf(name)) if (this.links.has(parent)) throw unsafe(name, 'is below a link');
    if (entry.kind !== 'hardlink') return;
    // From the root file system only into it, not to the metadata.
    if (!linkName.startsWith('rootfs/')) throw unsafe(name, 'links out of the root file system');
    for (const parent of parentsOf(linkName)) if (this.links.has(parent)) throw unsafe(name, 'links through a link');
  }

  private isWanted(entry: TarEntry, name: string, linkName: string, area: ArchiveArea): boolean {
    if (name === 'metadata.yaml' || name === PACKED_DISK || name === 'rootfs') return true;
    if (name === 'templates' || name.startsWith('templates/')) return true;
    if (area === 'machine') return belongsToMachine(entry, name);
    if (name === RUNTIME_CONFIG) return true;
    if (!name.startsWith('rootfs/') || (area !== 'custom' && name.startsWith('rootfs/dev/'))) return false;
    if (entry.kind === 'hardlink') return !this.omitted.has(linkName);
    const isWhiteout = entry.kind === 'character' && entry.deviceMajor === 0 && entry.deviceMinor === 0;
    if (isWhiteout || (entry.kind !== 'character' && entry.kind !== 'block')) return true;
    return this.keepsNode(area === 'custom' ? name.slice('rootfs/'.length) : name);
  }

  private remember(entry: TarEntry, name: string, linkName: string): void {
    const isLink = entry.kind === 'symlink' || (entry.kind === 'hardlink' && this.links.has(linkName));
    if (isLink ? this.directories.has(name) : this.links.has(name)) throw unsafe(name, 'is a link and something else');
    for (const parent of parentsOf(name)) this.directories.add(parent);
    if (entry.kind === 'directory') this.directories.add(name);
    if (isLink) this.links.add(name);
    this.omitted.delete(name);
  }
}
