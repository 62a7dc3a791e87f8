import { faultFrom } from '@incus/base/fault.js';
import { succeeded } from '../ceph/ceph-client.js';
import type { OsdPool } from './osd-pool.js';

/** Who may write to an image. */
export interface Holder {
  /** See `PoolSpec.member`. */
  readonly member: string;
  /** Of the Ceph client that has mapped the image: `IP:PORT/NONCE`. */
  readonly address: string;
  /** The name by which RADOS knows the owner of the lock. */
  readonly locker: string;
}

const LOCK = 'holder';
/** Ten years. Ceph's default of an hour would let a frozen member write again. */
const BLOCKED_SECONDS = 10 * 365 * 24 * 3600;

/**
 * The record of who holds each image: a RADOS lock on an object of its own, which has no expiry. RBD's locks do not serve: the
 * exclusive one is handed over on request, and an advisory one stops writes to an image that has the feature `exclusive-lock`.
 * Images are named by their IDs, which a rename keeps.
 */
export class ImageLocks {
  constructor(private readonly osd: OsdPool) {}

  /** @returns false when there is a holder */
  async take(id: string, { member, address }: Omit<Holder, 'locker'>): Promise<boolean> {
    const args = this.words('lock', 'get', objectOf(id), LOCK, `--lock-cookie=${member}`, `--lock-description=${address}`);
    const result = await this.osd.client.run('rados', args);
    if (result.exitCode !== 0 && result.stderr.includes('(16)')) return false;
    succeeded('rados', args, result);
    return true;
  }

  async holderOf(id: string): Promise<Holder | undefined> {
    const args = this.words('lock', 'info', objectOf(id), LOCK, '--format=json');
    const result = await this.osd.client.run('rados', args);
    if (isMissing(result)) return undefined;
    type Info = { readonly lockers: readonly Record<'name' | 'cookie' | 'description', string>[] };
    const [found] = (JSON.parse(succeeded('rados', args, result)) as Info).lockers;
    return found && { member: found.cookie, address: found.description, locker: found.name };
  }

  /** Removes this holder's record, and never that of a later one. @returns false when it was gone already */
  drop(id: string, { locker, member }: Holder): Promise<boolean> {
    return this.unlessMissing('lock', 'break', objectOf(id), LOCK, locker, `--lock-cookie=${member}`);
  }

  /** For an image that is deleted. */
  async forget(id: string): Promise<void> {
    await this.unlessMissing('rm', objectOf(id), '--force-full');
  }

  /** When this resolves, no OSD takes a write of that client after one of a client that starts later. */
  async block(address: string): Promise<void> {
    try {
      await this.osd.client.ok('ceph', ['osd', 'blocklist', 'add', address, String(BLOCKED_SECONDS)]);
    } catch (error) {
      throw faultFrom(`Failed to blocklist its former client ${address}`, error);
    }
  }

  /** Only for a client that is known to have ended. */
  async unblock(address: string): Promise<void> {
    await this.osd.client.ok('ceph', ['osd', 'blocklist', 'rm', address]);
  }

  private async unlessMissing(...words: readonly string[]): Promise<boolean> {
    const args = this.words(...words);
    const result = await this.osd.client.run('rados', args);
    if (!isMissing(result)) succeeded('rados', args, result);
    return result.exitCode === 0;
  }

  private words(...words: readonly string[]): string[] {
    return [...words, `--pool=${this.osd.name}`];
  }
}

export const LOCK_OBJECTS = 'incus-ts.holder.';
const objectOf = (id: string): string => LOCK_OBJECTS + id;

/** `rados` exits with 1 for every error. */
const isMissing = ({ exitCode, stderr }: { readonly exitCode: number; readonly stderr: string }): boolean =>
  exitCode !== 0 && stderr.includes('(2) No such file') && !/couldn't connect|failed to fetch mon config/.test(stderr);
